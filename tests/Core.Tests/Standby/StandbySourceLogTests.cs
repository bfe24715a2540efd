using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>
/// The leader has twelve transactions, and the last four in memory. Zxids are shown as their counters.
/// </summary>
public sealed class StandbySourceLogTests
{
    private readonly TestServer _leader = new TestEnsemble(1, new() { Zab = new() { RecentTxns = 4 } }).Leader;
    private readonly TestClient _client;
    private readonly StandbySource _source;
    private long _read;
    private long _now;

    public StandbySourceLogTests()
    {
        _client = new TestClient(_leader).Connect();
        while (_leader.Log.Count < 12)
        {
            _client.Create($"/{_leader.Log.Count}");
        }

        _source = new StandbySource(_leader.State, _leader.Peer);
    }

    [Theory]
    [InlineData(8, 1_000_000, 0, "sends 9 10 11 12")]
    [InlineData(8, 1_000_000, 2, "sends 9 10")]
    [InlineData(8, 1, 0, "sends 9")]
    [InlineData(12, 1, 0, "")]
    [InlineData(13, 1, 0, "diverged, unknown")]
    [InlineData(0, 1, 0, "diverged")]
    [InlineData(7, 1, 0, "reads 6 to 7")]
    public void Standby_gets_the_transactions_after_its_last_one(
        uint after, int maxBytes, int maxTxns, string expected) =>
        Assert.Equal(expected, Fetch(after, maxBytes, maxTxns));

    [Fact]
    public void Uncommitted_transaction_is_not_sent()
    {
        _leader.ConfirmsWrites = false;
        _client.Send(OpCode.Create, Frames.Create("/uncommitted"));

        Assert.Equal(("sends 12", ""), (Fetch(11), Fetch(12)));
        Assert.Equal(("", 400), (Flush(399), _source.NextDeadline));
        Assert.Equal("sends", Flush(400));
        Assert.Equal(("sends", ""), (Fetch(12) + Flush(400, isHolding: true), Fetch(13) + Flush(400, isHolding: true)));
    }

    [Fact]
    public void Progress_counts_only_after_the_last_transaction_of_the_standby_was_found_in_the_log()
    {
        Assert.Equal("reads 1 to 2", Fetch(2, maxTxns: 2));
        Assert.Equal(Zxid.Zero, _source.StandbyCommitted);
        Assert.Equal("keeps 2; reads 2 to 8", Read(1..2));
        Assert.Equal(("sends 3 4", Z(2)), (Read(2..8), _source.StandbyCommitted));
        Assert.Equal("", Read(2..8));

        _now = 10_000;
        Assert.Equal("reads 4 to 8; sends 5 6", $"{Fetch(4)}; {Read(4..6)}");
        _now = 10_001;
        Assert.Equal("keeps 6; reads 6 to 8; sends 7 8", $"{Fetch(6)}; {Read(6..8)}");
        Assert.Equal("keeps nothing; sends 9 10 11 12", Fetch(8));
    }

    [Theory]
    [InlineData(true, "diverged")]
    [InlineData(false, "diverged, unknown")]
    public void Standby_whose_last_transaction_is_not_in_the_log_needs_a_copy(bool isPurged, string expected)
    {
        Fetch(2);

        Assert.Equal((expected, Zxid.Zero), (Read(isPurged ? null : 0..0), _source.StandbyCommitted));
    }

    [Theory]
    [InlineData(0, 2, "sends 3")]
    [InlineData(1, 2, "diverged")]
    [InlineData(1, 0, "diverged")]
    [InlineData(1, 1, "sends")]
    public void Standby_that_has_reached_a_transaction_beyond_the_limit_of_a_message_needs_a_copy(
        int excess, uint committed, string expected)
    {
        _source.Fetch(1, new StandbyQuestion.Fetch(7, 1, Z(2), Z(committed), true, 1_000, 0), 0);
        Flush(0);
        Read(1..2);

        var large = new Txn(Z(3), TxnKind.Application, new byte[ZabEnvelopeCodec.MaxTxnPayload + excess]);
        _source.OnLogRead(new ZabInput.LogRead(_read, [large]), 0);

        Assert.Equal(expected, Flush(0));
    }

    [Fact]
    public void Log_is_not_kept_for_a_standby_that_is_silent_or_makes_no_progress()
    {
        Assert.Equal("keeps 12; slice 0 of copy 1", Copy(0, 0));
        Assert.Equal(("", 60_001), (Flush(60_000), _source.NextDeadline));
        Assert.Equal(("keeps nothing", long.MaxValue), (Flush(60_001), _source.NextDeadline));
        Assert.Equal("refused: this copy has ended: begin another one", Copy(1, 0));

        string Search() => Fetch(2) + " " + Read(1..2);
        Assert.Equal("reads 1 to 2 keeps 2; reads 2 to 8", Search());
        _now += 3_600_000;
        Assert.Equal("reads 1 to 2 keeps 2; reads 2 to 8", Search());
        _now++;
        Assert.Equal("reads 1 to 2 keeps nothing; reads 2 to 8", Search());
    }

    [Fact]
    public void Copy_can_be_read_again_until_the_standby_has_stored_it()
    {
        const string Ended = "refused: this copy has ended: begin another one";
        Copy(0, 0);
        Assert.Equal((Ended, Ended), (Copy(2, 1), Copy(1, 65)));
        Assert.EndsWith("of copy 1, last", Copy(1, 64), StringComparison.Ordinal);

        Fetch(11);
        Assert.Equal("slice 0 of copy 1", Copy(1, 0));
        Fetch(12);
        Assert.Equal(Ended, Copy(1, 0));
    }

    [Fact]
    public void Standby_with_transactions_of_its_own_gets_a_copy_only_from_a_later_epoch()
    {
        Assert.StartsWith("refused: the standby has used the same epochs", Copy(0, 0, Z(3)), StringComparison.Ordinal);
        Assert.NotNull(_source.Demand);
    }

    [Fact]
    public void Number_of_waiting_requests_is_limited()
    {
        Assert.Equal("reads 1 to 2", Fetch(2) + string.Concat(Enumerable.Range(0, 63).Select(_ => Fetch(12))));

        Assert.Equal("refused: 64 requests are waiting: try again later", Fetch(8));
    }

    [Fact]
    public void Empty_standby_waits_for_the_first_transaction()
    {
        var (empty, effects) = (new TestEnsemble(1).Leader, new List<Effect>());
        var source = new StandbySource(empty.State, empty.Peer);

        source.Fetch(1, new StandbyQuestion.Fetch(7, 1, Zxid.Zero, Zxid.Zero, false, 1, 0), 0);
        source.Flush(0, isHolding: false, effects);

        Assert.Equal((0, 400), (effects.Count, source.NextDeadline));
    }

    [Fact]
    public void Transaction_after_the_end_of_an_earlier_epoch_shows_a_divergence()
    {
        var lost = Z(13);
        _leader.Run(new ReplicaInput.Zab(new ZabInput.StepDown("the test elects")));
        new TestClient(_leader).Connect();

        _source.Fetch(1, new StandbyQuestion.Fetch(7, 1, lost, lost, true, 1_000, 0), 0);

        Assert.Equal(("diverged, unknown", Zxid.Zero), (Flush(0), _source.StandbyCommitted));
    }

    private Zxid Z(uint counter) => counter == 0 ? Zxid.Zero : Zxid.Of(_leader.Peer.CurrentEpoch, counter);

    private string Fetch(uint after, int maxBytes = 1_000_000, int maxTxns = 0)
    {
        _source.Fetch(1, new StandbyQuestion.Fetch(7, 1, Z(after), Z(after), true, maxBytes, maxTxns), _now);
        return Flush(_now);
    }

    private string Copy(long id, int index, Zxid last = default)
    {
        _source.Copy(1, new StandbyQuestion.Copy(7, 1, id, index, last), _leader.CreateRecord(), _now);
        return Flush(_now);
    }

    private string Read(Range? found)
    {
        _source.OnLogRead(new ZabInput.LogRead(_read, found is { } range ? _leader.Log.ToArray()[range] : null), _now);
        return Flush(_now);
    }

    private string Flush(long now, bool isHolding = false)
    {
        var effects = new List<Effect>();
        _source.Flush(_now = now, isHolding, effects);
        _read = effects.OfType<ZabEffect.ReadLog>().LastOrDefault()?.RequestId ?? _read;
        return string.Join("; ", effects.Select(effect => effect switch
        {
            ZabEffect.ReadLog read => $"reads {read.After.Counter} to {read.UpTo.Counter}",
            ReplicaEffect.KeepLog keep => keep.After is { } after ? $"keeps {after.Counter}" : "keeps nothing",
            _ => StandbyAnswer.Decode(((ReplicaEffect.AnswerRemote)effect).Answer) switch
            {
                StandbyAnswer.Transactions a => "sends" + string.Concat(a.Txns.Select(t => $" {t.Zxid.Counter}")),
                StandbyAnswer.Diverged a => a.IsUnknown ? "diverged, unknown" : "diverged",
                StandbyAnswer.Slice a => $"slice {a.Index} of copy {a.CopyId}{(a.IsLast ? ", last" : "")}",
                var other => $"refused: {((StandbyAnswer.Refused)other).Reason}",
            },
        }));
    }
}
