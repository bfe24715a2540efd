using System.Buffers;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

public class StandbyRecordTests
{
    internal static readonly StandbyRecord Record = new()
    {
        Pair = -7,
        Generation = 3,
        IsSecond = true,
        Base = new Epoch(12),
        IsComplete = true,
        NeedsCopy = true,
        AwaitsReturn = true,
        Switch = 5,
        Lease = 30_000,
        Forks = [new StandbyFork(2, Zxid.Of(new Epoch(9), 8))],
        First = new StandbyEnsemble("eu", [new StandbyServer(new ServerId(1), "eu1:2180"), new StandbyServer(new ServerId(300), "[::1]:2180")]) { ClusterId = "beans", UsesTls = true },
        Second = new StandbyEnsemble("us", [new StandbyServer(new ServerId(1), "us1:2180")]),
        Key = new byte[] { 1, 2, 3 },
    };

    [Fact]
    public void Record_survives_encoding()
    {
        var decoded = StandbyRecord.Decode(Encode(Record))!;
        Assert.Equal(Encode(Record), Encode(decoded));
        Assert.Equivalent(Record, decoded);
        Assert.Null(StandbyRecord.Decode(Encode(null)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Damaged_record_is_a_format_error()
    {
        var bytes = Encode(Record);
        for (var length = 0; length < bytes.Length; length++)
        {
            Assert.Throws<FormatException>(() => StandbyRecord.Decode(bytes.AsSpan(0, length)));
        }

        var random = new Random(1);
        for (var i = 0; i < 20_000; i++)
        {
            var damaged = (byte[])bytes.Clone();
            damaged[random.Next(damaged.Length)] = (byte)random.Next(256);
            try
            {
                StandbyRecord.Decode(damaged);
            }
            catch (FormatException)
            {
                // The only permitted exception.
            }
        }
    }

    [Fact]
    public void Ensembles_never_begin_the_same_generation()
    {
        var other = Record with { IsSecond = false };
        for (var known = 1; known < 10; known++)
        {
            var (own, remote) = (Record.NextOwnGeneration(known), other.NextOwnGeneration(known));
            Assert.True(own > known && remote > known && own != remote);
            Assert.True((Record with { Generation = own }).IsActive && (other with { Generation = remote }).IsActive);
            Assert.False((other with { Generation = own }).IsActive);
        }
    }

    [Fact]
    public void Epochs_of_generations_and_roles_do_not_overlap()
    {
        var first = new List<Epoch>();
        for (var generation = 1; generation < 4; generation++)
        {
            first.AddRange([Record.PromotionEpoch(generation), Record.ActiveEpoch(generation), Record.FollowingEpoch(generation)]);
            Assert.Equal(generation, Record.PromotedGenerationOf(Record.PromotionEpoch(generation)));
            Assert.Null(Record.PromotedGenerationOf(Record.ActiveEpoch(generation)));
            Assert.Null(Record.PromotedGenerationOf(Record.FollowingEpoch(generation)));
            Assert.All([Record.PromotionEpoch(generation), Record.FollowingEpoch(generation)], e => Assert.Equal(generation, Record.GenerationOf(e)));
        }

        Assert.True(first[0] > Record.Base);
        Assert.Equal(first.Order(), first);
        Assert.Null(Record.PromotedGenerationOf(Record.Base));
    }

    [Fact]
    public void Promotion_records_where_the_histories_part()
    {
        var last = Zxid.Of(new Epoch(70_000), 9);
        var promoted = (Record with { AwaitsReturn = false }).Promote(4, last);
        Assert.Equal(last, StandbyRecord.FindFork(Record.Forks, promoted.Forks));
        Assert.Equal(Record.Forks[0].Last, StandbyRecord.FindFork([], promoted.Forks));
        Assert.Null(StandbyRecord.FindFork(promoted.Forks, promoted.Forks));
        Assert.Equal((4, 4, 0L, true), (promoted.Generation, promoted.LastPromotion, promoted.Switch, promoted.AwaitsReturn));

        var first = (Record with { Forks = [] }).Promote(4, last);
        Assert.False(first.IsCutOff(last));
        Assert.True(first.IsCutOff(new Zxid(last.Value + 1)));
        Assert.False(first.IsCutOff(Zxid.Of(first.PromotionEpoch(4), 1)));
        for (var generation = 6; generation < 100; generation += 2)
        {
            promoted = promoted.Promote(generation, last);
        }

        Assert.NotNull(StandbyRecord.Decode(Encode(promoted)));
    }

    [Fact]
    public void Messages_survive_encoding()
    {
        var txn = new Txn(Zxid.Of(new Epoch(1), 2), TxnKind.Reconfiguration, new byte[] { 9, 8 });
        foreach (var question in new StandbyQuestion[]
        {
            new StandbyQuestion.Fetch(1, 2, txn.Zxid, Zxid.Zero, true, 1_000, 3), new StandbyQuestion.Copy(1, 2, 3, 4, txn.Zxid), new StandbyQuestion.Position(-1, 2), new StandbyQuestion.Permission(1, 2, txn.Zxid, 5),
        })
        {
            Assert.Equal(question, StandbyQuestion.Decode(question.Encode()));
            Assert.Throws<FormatException>(() => StandbyQuestion.Decode(question.Encode().AsSpan(0, 5)));
        }

        foreach (var answer in new StandbyAnswer[]
        {
            new StandbyAnswer.Refused(3, new ServerId(0), "why"), new StandbyAnswer.Refused(0, null, ""), new StandbyAnswer.Transactions(txn.Zxid, [txn, txn]), new StandbyAnswer.Diverged(Record.Forks, true),
            new StandbyAnswer.Slice(1, 2, txn.Zxid, true, new byte[] { 5 }), new StandbyAnswer.Reached(txn.Zxid), new StandbyAnswer.Permitted(),
        })
        {
            var decoded = StandbyAnswer.Decode(answer.Encode());
            Assert.Equal(answer.GetType(), decoded.GetType());
            Assert.Equal(answer.Encode(), decoded.Encode());
        }
    }

    [Fact]
    public void Record_past_a_limit_is_refused()
    {
        var highest =
            Record with { Generation = 1, Base = new(int.MaxValue - (3 * 65_536)), Lease = StandbyRecord.MaxLease };
        StandbyRecord[] invalid =
        [
            highest with { Generation = 0 }, highest with { Base = highest.Base.Next() },
            highest with { Lease = StandbyRecord.MaxLease + 1 },
        ];

        Assert.Equal(highest.Base, StandbyRecord.Decode(Bytes(highest))!.Base);
        Assert.All(invalid, record => Assert.Throws<FormatException>(() => StandbyRecord.Decode(Bytes(record))));
        Assert.Throws<FormatException>(() => StandbyRecord.Decode([2, .. Bytes(highest)[1..]]));

        static byte[] Bytes(StandbyRecord record)
        {
            var output = new ArrayBufferWriter<byte>();
            StandbyRecord.Encode(output, record);
            return output.WrittenSpan.ToArray();
        }
    }

    [Fact]
    public void Side_of_the_record_determines_its_role_and_its_servers()
    {
        StandbyServer[] own = [new(new(8), "own")], remote = [new(new(9), "remote")];
        var active = Record with { Generation = 1, IsSecond = false };
        StandbyRecord[] records = [active, active with { IsSecond = true }, active.Detach()];

        Assert.Equal([PairRole.Active, PairRole.Standby, PairRole.Detached], records.Select(r => r.Role));
        Assert.Equal([true, false, false], records.Select(r => r.EpochAfterRestore(Epoch.None) != Epoch.None));
        Assert.All(records.Select(r => r.WithServers(own, remote)), r => Assert.Equal(
            ("own", "remote"), (r.Own.Servers[0].Address, r.Remote.Servers[0].Address)));
    }

    [Theory]
    [InlineData("1 2 3 -4", true)]
    [InlineData("1 2 3 -4 later fields", true)]
    [InlineData("1 2 3", false)]
    [InlineData("-1 2 3 -4", false)]
    [InlineData("1 -2 3 -4", false)]
    [InlineData("1 2 x -4", false)]
    [InlineData("1 2 3 x", false)]
    public void Lineage_has_four_numbers(string text, bool isValid) => Assert.Equal(
        isValid ? new Lineage(new(1), new(2), 3) { Id = -4 } : null, Lineage.Decode(Encoding.ASCII.GetBytes(text)));

    [Fact]
    public void Only_a_server_without_a_generation_and_a_leader_is_outside_of_the_pair()
    {
        var outside = StandbyAnswer.NotInPair;
        StandbyAnswer.Refused[] others = [outside with { Generation = 1 }, outside with { Leader = new ServerId(1) }];

        Assert.Equal(RefusalKind.NotInPair, RefusalCodec.ReadCallError($"refused: {outside.Reason}"));
        Assert.Equal(RefusalKind.Other, RefusalCodec.ReadCallError("timeout"));
        Assert.All(others, other => Assert.Equal(RefusalKind.Other, other.Kind));
    }

    [Fact]
    public void Message_or_transaction_of_an_unknown_kind_is_refused()
    {
        static StandbyAnswer RoundTrip(TxnKind kind) => StandbyAnswer.Decode(
            new StandbyAnswer.Transactions(Zxid.Zero, [new Txn(new Zxid(1), kind, new byte[1])]).Encode());
        var question = new StandbyQuestion.Position(7, 1).Encode();

        Assert.IsType<StandbyAnswer.Transactions>(RoundTrip(TxnKind.Reconfiguration));
        Assert.Throws<FormatException>(() => RoundTrip((TxnKind)9));
        Assert.Throws<FormatException>(() => StandbyQuestion.Decode([99, .. question[1..]]));
    }

    private static byte[] Encode(StandbyRecord? record)
    {
        var output = new ArrayBufferWriter<byte>();
        StandbyRecord.Encode(output, record);
        return output.WrittenSpan.ToArray();
    }
}
