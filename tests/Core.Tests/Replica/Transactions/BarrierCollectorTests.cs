using GrainKeeper.Common;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Standby;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

/// <summary>A barrier that is deleted too early lets the next holder of a lock read old data.</summary>
public sealed class BarrierCollectorTests
{
    private const string Name = "_tx_0123456789abcdef0123456789abcdef-lock-000000000";
    private const string Holder = "/app/l/_c_01234567-89ab-cdef-0123-456789abcdef-lock-000000000";
    private const string RecordId = "01234567-89ab-cdef-0123-456789abcdef";
    private const string Record = $"/app/grainkeeper/transactions/{RecordId}";
    private const string WithRecord = $"'path':'/l/{Name}1','record':'{RecordId}'";
    private const string Running = "'databases':[{'finished':true},{'finished':false}]";

    private readonly TestServer _server = new TestEnsemble(1).Leader;
    private readonly List<Effect> _effects = [];
    private readonly Deletions _deletions = new();
    private readonly TestClient _client;
    private readonly BarrierCollector _collector;
    private long _now;

    public BarrierCollectorTests()
    {
        _client = new TestClient(_server).Connect();
        var role = TransactionLogProbe.TreeKey().Role;
        _collector = new(role, _server.State, () => default, _deletions, _effects, since: 0);
        Array.ForEach(["/app", "/app/l", "/app/grainkeeper", "/app/grainkeeper/transactions"], p => _client.Create(p));
    }

    /// <summary>The collector notes the barrier at 250 ms, and first examines it at 500 ms.</summary>
    [Theory]
    [InlineData(null, false, null, "500 delete")]
    [InlineData("'databases':[{'finished':true}]", false, 1, "500 delete")]
    [InlineData("'databases':[]", true, 2, "500 delete")]
    [InlineData("'databases':[]", true, 1, "")]
    [InlineData(Running, false, null, "5500 worker /app/l, 10500 delete")]
    [InlineData($"'decision':'abort',{Running}", false, null, "5500 worker /app/l, 10500 delete")]
    [InlineData($"'decision':'commit',{Running}", false, null, "5500 worker /app/l")]
    [InlineData("'decision':'commit','databases':[null]", false, null, "5500 worker /app/l")]
    [InlineData("'decision':'abort'", false, null, "")]
    [InlineData("'databases':", false, null, "")]
    public void Barrier_stays_while_its_transaction_can_commit_or_a_database_lacks_the_commit(
        string? record, bool hasOwner, int? holder, string expected)
    {
        Create($"/app/l/{Name}1", WithRecord);
        Create(Record, record);
        Create($"{Record}/owner", hasOwner ? "" : null);
        Create($"{Holder}{holder}", holder is null ? null : "");
        Create("/app/l/short", "");

        Assert.Equal(expected, RunUntil(11_000));
    }

    [Theory]
    [InlineData(Running, false, true)]
    [InlineData(Running, true, true)]
    [InlineData($"'decision':'abort',{Running}", false, false)]
    public void Barrier_stays_if_a_promotion_may_have_lost_the_decision(string record, bool endsPair, bool stays)
    {
        Create($"/app/l/{Name}1", WithRecord);
        Create(Record, record);
        var pair = _server.CreateRecord();
        Assert.Null(_server.Try(new StandbyCommand.SetRecord(pair with { IsSecond = true, Second = pair.First })));
        Assert.Null(_server.Try(new StandbyCommand.GiveTicket(9)));
        Assert.Null(_server.Try(new StandbyCommand.Promote(9, 2, IsStated: true)));
        Assert.Null(endsPair ? _server.Try(new StandbyCommand.SetRecord(null)) : null);

        _server.Ensemble.Advance(11_000);

        Assert.Equal((true, stays ? 1 : 0), (_server.Core.Status.Serving, _server.State.Tree.Store.Barriers.Count));
    }

    [Theory]
    [InlineData($"'record':'{RecordId}'")]
    [InlineData($"'path':'{Name}1','record':'{RecordId}'")]
    [InlineData($"'path':'','record':'{RecordId}'")]
    [InlineData($"'path':'/other/{Name}1','record':'{RecordId}'")]
    [InlineData($"'path':'/l/{Name}1'")]
    [InlineData($"'path':'/l/{Name}1','record':'x'")]
    [InlineData($"{WithRecord},'transaction':'x'")]
    [InlineData("'path'")]
    public void Node_with_other_data_is_no_barrier_until_it_changes(string data)
    {
        Create($"/app/l/{Name}1", data);
        Assert.Equal("", RunUntil(1_000));

        _client.Ask(OpCode.SetData, Frames.SetData($"/app/l/{Name}1", Json(WithRecord)));

        Assert.Equal("1500 delete", RunUntil(2_000));
    }

    [Theory]
    [InlineData(0, 64 * 1024, 64 * 1024, false, "500 delete")]
    [InlineData(0, (64 * 1024) + 1, 20, false, "")]
    [InlineData(0, 0, 20, false, "")]
    [InlineData(0, 200, (64 * 1024) + 1, false, "")]
    [InlineData(0, 200, 0, false, "")]
    [InlineData(0, 200, 20, true, "")]
    [InlineData(1, 200, 20, false, "")]
    public void Only_nodes_of_the_form_that_the_client_writes_are_deleted(
        int flags, int barrierBytes, int recordBytes, bool hasChild, string expected)
    {
        _client.Create($"/app/l/{Name}1", Json(WithRecord).PadRight(barrierBytes)[..barrierBytes], flags);
        _client.Create(Record, Json("'databases':[]").PadRight(recordBytes)[..recordBytes]);
        Create($"/app/l/{Name}1/child", hasChild ? "" : null);

        Assert.Equal(expected, RunUntil(1_000));
    }

    [Fact]
    public void Unreadable_record_is_read_again_after_a_minute()
    {
        Create($"/app/l/{Name}1", WithRecord);
        Create(Record, "'databases'");
        RunUntil(1_000);

        _client.Ask(OpCode.Delete, Frames.PathVersion(Record));

        Assert.Equal("60500 delete", RunUntil(61_000));
    }

    [Fact]
    public void Barrier_of_a_transaction_of_the_servers_stays_until_its_coordinator_confirms_the_end()
    {
        var id = TransactionLogProbe.Id();
        Create($"/app/l/{Name}1", $"'path':'/l/{Name}1','transaction':'{id}'");
        _collector.OnFinished(id);
        Assert.Equal("500 ask", RunUntil(500));
        RunUntil(5_000);
        Assert.Equal("5250 ask, 5500 ask /app/l, 5750 ask", RunUntil(5_750));

        _collector.OnFinished(id);

        Assert.Equal("6000 delete", RunUntil(7_000));
        Assert.Equal(long.MaxValue, _collector.NextDeadline);
    }

    [Fact]
    public void Round_continues_in_short_steps_and_skips_barriers_that_have_changed()
    {
        _collector.Begin(_now = 1_000);
        for (var i = 0; i < 67; i++)
        {
            Create($"/app/l/{Name}{i}", $"'path':'/l/{Name}{i}','record':'{RecordId}'");
        }

        _collector.Begin(1_100);
        _deletions.HasCapacity = false;
        Assert.Equal(("", 1_505), (RunUntil(1_500), _collector.NextDeadline));
        _client.Ask(OpCode.Delete, Frames.PathVersion($"/app/l/{Name}65"));
        _client.Ask(
            OpCode.SetData, Frames.SetData($"/app/l/{Name}66", Json($"'path':'/l/{Name}66','record':'{RecordId}'")));
        _deletions.HasCapacity = true;

        Assert.Equal([.. Enumerable.Repeat("1505 delete", 64), "1510 delete"], RunUntil(1_510).Split(", "));
    }

    [Theory]
    [InlineData(Running, false, 1_000, true)]
    [InlineData(Running, false, 999, false)]
    [InlineData(Running, true, 1_000, false)]
    [InlineData("'databases':[]", false, 1_000, false)]
    public void Inspection_names_a_barrier_that_only_a_recovery_worker_can_release(
        string record, bool hasOwner, int age, bool isNamed)
    {
        _client.Create($"{Holder}{(hasOwner ? 1 : 2)}", "host", flags: 1);
        Create($"/app/l/{Name}1", WithRecord);
        Create(Record, record);
        Create($"{Record}/owner", hasOwner ? "" : null);
        _server.Ensemble.Jump(age);

        var scan = _server.Core.Queries.Inspect(Credentials.None)!.ScanLocks("/"u8.ToArray(), 5, _server.Ensemble.Now);

        Assert.False(scan.Step());
        Expect.Refusal(isNamed ? $"finish transaction {RecordId}" : null, Assert.Single(scan.GetResult()).Warning);
    }

    private static string Json(string members) => $"{{{members.Replace('\'', '"')}}}";

    private void Create(string path, string? members) =>
        _ = members is null ? null : _client.Create(path, Json(members));

    private string RunUntil(long end)
    {
        var events = new List<string>();
        while (_collector.NextDeadline <= end)
        {
            _now = _collector.NextDeadline;
            _collector.Tick(_now - 1);
            Assert.Equal(_now, _collector.NextDeadline);
            _collector.Tick(_now);
            events.AddRange(_effects.Select(e => ((ReplicaEffect.TransactionLogNotification)e).Event switch
            {
                TransactionLogEvent.WorkerAwaited worker => $"{_now} worker {worker.Lock}",
                var other => $"{_now} ask {((TransactionLogEvent.CoordinatorAwaited)other).OverdueLock}".TrimEnd(),
            }));
            events.AddRange(_deletions.Bodies.Select(body => $"{_now} delete"));
            Assert.All(_deletions.Bodies, body => Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Delete, body)));
            _deletions.Bodies.Clear();
            _effects.Clear();
        }

        return string.Join(", ", events);
    }

    private sealed class Deletions : IInternalRequestProcessor
    {
        public List<byte[]> Bodies { get; } = [];

        public bool HasCapacity { get; set; } = true;

        public void Submit(in WriteRequest request) => Bodies.Add(request.Body.ToArray());
    }
}
