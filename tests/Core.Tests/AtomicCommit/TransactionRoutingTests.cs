using System.Buffers;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using static GrainKeeper.Core.AtomicCommit.CommitProtocol;
using static GrainKeeper.Core.AtomicCommit.TransactionMessage;
using static GrainKeeper.Core.Tests.AtomicCommit.CommitRoles;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests what a host reads from messages, records and ids.</summary>
public sealed class TransactionRoutingTests
{
    private static readonly TransactionDescriptor All = CreateDescriptor(PaxosCommit) with { Sites = [7, 8, 300] };

    private static readonly TransactionMessage[] Messages =
    [
        new Prepare(All, default), new CanCommit(All, default), new Phase1A(default, All),
        new Phase2A(All, default, []), new Phase2B(default, [], All), new Inquiry(All), new Done(Decision.Abort, All),
        Commit, new Ack(), new LockReport(LockStatus.Busy), new Withdraw(),
    ];

    [Theory]
    [InlineData("coordinator", "Prepare CanCommit Phase1A Phase2A Phase2B Inquiry Done Decide Withdraw", true)]
    [InlineData("b", "Prepare CanCommit Phase1A Phase2A Phase2B Inquiry Done Decide Ack LockReport", true)]
    [InlineData("acceptor1", "Phase1A Phase2A Done", false)]
    [InlineData("leader1", "Inquiry Done", false)]
    public void Role_in_a_tree_needs_a_barrier_unless_a_first_message_creates_it(
        string role, string creators, bool isInTree)
    {
        var kind = ParseRole(role).Kind;

        Assert.Equal(
            creators.Split(' '),
            Messages.Where(m => TransactionRoleInfo.IsCreatedBy(kind, m)).Select(m => m.GetType().Name));
        Assert.Equal(isInTree ? Messages[4..] : [], Messages.Where(m => TransactionRoleInfo.NeedsBarrier(kind, m)));
        Assert.Equal(Messages[..7], Messages.Where(m => TransactionRoleInfo.GetDescriptor(m) == All));
    }

    [Theory]
    [InlineData("coordinator", "root", null)]
    [InlineData("b", "of b", null)]
    [InlineData("acceptor1", null, 7)]
    [InlineData("leader3", null, 300)]
    [InlineData("acceptor4", null, null)]
    [InlineData("acceptor0", null, null)]
    public void Message_goes_to_the_tree_or_server_of_its_receiver(string role, string? tree, int? site)
    {
        var delivery = new TransactionDelivery(PaxosCommit, new(Key(role).Id, default, ParseRole(role), Commit));

        Assert.Equal((tree, site), (delivery.FindTree(p => $"of {p}"), delivery.FindSite(All)));
        Assert.Null(delivery.FindSite(null));
    }

    [Theory]
    [InlineData("coordinator", TwoPhase, ThreePhase)]
    [InlineData("b", default(CommitProtocol), ThreePhase)]
    [InlineData("acceptor1", PaxosCommit, PaxosCommit)]
    [InlineData("leader1", PaxosCommit, PaxosCommit)]
    public void Protocol_follows_from_the_role_or_its_first_descriptor(
        string role, CommitProtocol without, CommitProtocol with)
    {
        var end = new TransactionRecord.End();
        var announced = new TransactionRecord.Announced(CreateDescriptor(ThreePhase), default);

        Assert.Equal(without, TransactionRoleInfo.ProtocolOf(Key(role), [end]));
        Assert.Equal(with, TransactionRoleInfo.ProtocolOf(Key(role), [end, announced]));
    }

    [Fact]
    public void State_of_an_acceptor_is_its_promise_or_its_decision()
    {
        var decided = Start("acceptor1", PaxosCommit, [Decided(Decision.Abort, PaxosCommit)]);

        Assert.Equal("noted Abort", TransactionRoleInfo.StateOf(decided.Machine));
        Assert.Equal("promised 0", TransactionRoleInfo.StateOf(Start("acceptor1", PaxosCommit).Machine));
        Assert.Equal("being read", TransactionRoleInfo.StateOf(null));
    }

    [Theory]
    [InlineData("coordinator", "commit", true, false, false)]
    [InlineData("b", "commit", false, true, null)]
    [InlineData("b", "applied", false, false, false)]
    [InlineData("b", "deferred", false, false, null)]
    [InlineData("b", "end", false, null, null)]
    [InlineData("tree.a", "commit", false, false, null)]
    [InlineData("tree.a", "applied", false, false, null)]
    public void Last_record_shows_what_its_role_still_owes(
        string role, string kind, bool? unfinished, bool? unapplied, bool? work)
    {
        var bytes = Encode(role, kind switch
        {
            "commit" => Decided(Decision.Commit, TwoPhase),
            "applied" => Decided(Decision.Commit, TwoPhase) with { Descriptor = null },
            "deferred" => Decided(Decision.Abort, TwoPhase) with { IsDeferred = true },
            _ => new TransactionRecord.End(),
        });

        Assert.Equal(unfinished, TransactionRecordCodec.LeavesUnfinished(bytes));
        Assert.Equal(unapplied, TransactionRecordCodec.LeavesUnapplied(bytes));
        Assert.Equal(work, TransactionRecordCodec.LeavesWork(bytes));
    }

    [Theory]
    [InlineData(0, 2, "newer version")]
    [InlineData(1, 0, "0 is unknown")]
    [InlineData(1, 9, "9 is unknown")]
    public void Record_of_an_unknown_format_or_type_is_refused(int at, byte value, string problem)
    {
        var bytes = Encode("b", new TransactionRecord.End());
        bytes[at] = value;

        Assert.Contains(
            problem,
            Assert.Throws<FormatException>(() => TransactionRecordCodec.Decode(bytes)).Message,
            StringComparison.Ordinal);
        Assert.Equal(at == 0, TransactionRecordCodec.IsKnown(bytes));
    }

    [Fact]
    public void Message_with_a_value_beyond_its_limit_names_the_field()
    {
        var prepare = new Prepare(All, default);
        var many = Enumerable.Range(0, 65).Select(i => new AcceptedVote(i, default, true)).ToArray();
        (TransactionMessage, string)[] cases =
        [
            (new Voted(new(VoteKind.No, new string('x', 201))), "more than 200"),
            (new LockReport(0), "not 1 to 3"), (new LockReport((LockStatus)4), "not 1 to 3"),
            (prepare with { LockWait = TransactionRequest.MaxTimeout + 1 }, "lock wait"),
            (new Inquiry(All with { Sites = new int[16] }), "16 of them"),
            (new Inquiry(All with { Participants = [.. many.Select(_ => A)] }), "65 of them"),
            (new Inquiry(All with { Participants = [] }), "0 of them"),
            (new Inquiry(All with { Participants = [A, A] }), "named twice"),
            (new Inquiry(All with { Sites = [], Acceptors = 17 }), "17 acceptors"),
            (new Inquiry(All with { Sites = [], Acceptors = 0 }), "0 acceptors"),
            (new Phase1B(default, many), "65 of them"), (new Phase1B(default, many[64..]), "at most 63"),
        ];

        foreach (var (message, problem) in cases)
        {
            Assert.Contains(
                problem,
                Assert.Throws<FormatException>(() => Transmit(message)).Message, StringComparison.Ordinal);
        }

        Assert.Equal(many[..64], ((Phase1B)Transmit(new Phase1B(default, many[..64]))).Accepted);
        Assert.Equal(9, ((Prepare)Transmit(prepare with { Turn = LockTurn.Try, LockWait = 9 })).LockWait);
        Assert.Equal(0, ((CanCommit)Transmit(new CanCommit(All, default) { Turn = LockTurn.Try })).LockWait);
        Assert.Throws<FormatException>(() => Transmit(Commit, default(TransactionRole)));
        Assert.Throws<FormatException>(() => Transmit(Commit, TransactionRole.Coordinator with { Number = 1 }));
        Assert.Throws<FormatException>(() => Transmit(Commit, ParseRole("a b")));
        Assert.Throws<FormatException>(() => (All with { Participants = [new("a b")] }).Demand());
    }

    [Fact]
    public void Reason_that_is_cut_within_a_character_can_be_sent()
    {
        var start = new string('x', TransactionVote.MaxReasonLength - 1);

        Assert.Contains(
            start,
            ((Voted)Transmit(new Voted(TransactionVote.No(start + "😀")))).Vote.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public void Equal_descriptors_are_one_key()
    {
        HashSet<TransactionDescriptor> keys = [All, All with { Participants = [A, B, C] }];

        Assert.Single(keys);
        Assert.True(keys.Add(All with { Participants = [] }));
    }

    [Fact]
    public void Ids_and_ballots_are_ordered_by_their_parts_in_turn()
    {
        TransactionId[] ids = [new("a", 1, 8), new("a", 1, 9), new("a", 2, 1), new("b", 1, 1)];
        Ballot[] ballots = [new(1, 1, 8), new(1, 1, 9), new(1, 2, 1), new(2, 1, 1)];

        foreach (var (i, j) in Enumerable.Range(0, 16).Select(n => Math.DivRem(n, 4)))
        {
            var (a, b, x, y) = (ids[i], ids[j], ballots[i], ballots[j]);
            Assert.Equal((i <= j, i >= j, i > j, i < j), (a <= b, a >= b, a > b, a < b));
            Assert.Equal((i <= j, i >= j, i > j, i < j), (x <= y, x >= y, x > y, x < y));
        }
    }

    [Theory]
    [InlineData("a", 101, true)]
    [InlineData("b", 101, false)]
    [InlineData("a", 100, false)]
    [InlineData("a", 100 + (1L << 40), false)]
    public void Ids_of_a_deleted_tree_are_outside_the_range_of_its_successor(string home, long number, bool isOwn)
    {
        Assert.Equal(isOwn, new TransactionIdSequence("a", 5, first: 100).IsInRange(new(home, 1, number)));
    }

    [Theory]
    [InlineData("account.1", true)]
    [InlineData("tree.a", false)]
    [InlineData("postgres.a", false)]
    public void Participant_is_a_grain_unless_it_is_a_tree_or_a_database(string name, bool isGrain)
    {
        Assert.Equal(isGrain, new ParticipantId(name).IsGrain);
    }

    private static byte[] Encode(string role, TransactionRecord record)
    {
        var bytes = new ArrayBufferWriter<byte>();
        TransactionRecordCodec.Encode(bytes, new(FailureFreeTransaction.Id, ParseRole(role), record));
        return bytes.WrittenSpan.ToArray();
    }

    private static TransactionMessage Transmit(TransactionMessage message, TransactionRole? to = null)
    {
        var (bytes, from) = (new ArrayBufferWriter<byte>(), ParseRole("a"));
        TransactionMessageCodec.Encode(bytes, new(FailureFreeTransaction.Id, from, to ?? from, message));
        return TransactionMessageCodec.Decode(bytes.WrittenMemory).Message;
    }
}
