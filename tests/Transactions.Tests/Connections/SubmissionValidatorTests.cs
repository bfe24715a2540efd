using System.Buffers;
using System.Text;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Transactions.Tests.Connections;

/// <summary>Tests submissions, which any client of a gateway can send: only proven identities count, and participants with restricted access are rejected.</summary>
public sealed class SubmissionValidatorTests
{
    private const string AliceDigest = "alice:aYXlLOpEooaV1cRAvUL1fp9Qt7E=";
    private static readonly TransactionProof Alice = new("digest", "alice:secret"u8.ToArray());
    private static readonly TransactionProof Super = new("digest", "super:password"u8.ToArray());
    private readonly SubmissionValidator _reader;
    private readonly CallerAuthenticator _callers;

    public SubmissionValidatorTests() => (_reader, _callers) = Create();

    [Fact]
    public void Tree_operations_run_with_proven_identities_of_client()
    {
        var request = Validate(Submission(["tree.root"], [Multi("/a")], Alice));
        var operations = TreeOperations.Decode(request.Payloads[0]);
        Assert.Equal([("ip", "255.255.255.255"), ("digest", AliceDigest)], operations.Who.Identities.ToArray().Select(i => (i.Scheme, i.Id)));
        Assert.Equal((1, false), (operations.Count, operations.Who.IsSuper));
        Assert.True(
            TreeOperations.Decode(Validate(Submission(["tree.root"], [Multi("/a")], Super)).Payloads[0]).Who.IsSuper);
        Assert.False(
            TreeOperations.Decode(Validate(Submission(["tree.root"], [Multi("/a")])).Payloads[0]).Who.Has("digest"));
    }

    [Fact]
    public void Coordinator_learns_which_participants_the_caller_awaits() => Assert.Equal(
        ["open.x"], Validate(Submission(["open.x", "open.y"], [[1], [2]]) with { Awaited = ["open.x"] }).Awaited);

    [Fact]
    public void Client_supplied_credentials_in_operations_are_rejected()
    {
        var forged = TreeOperations.Encode(Credentials.Server, Multi("/a"));
        AssertRefused("tree.root", Submission(["tree.root"], [forged]));
    }

    [Fact]
    public void Participant_without_allow_list_is_reserved_for_administrator()
    {
        AssertRefused("vault.x: the client's identities do not permit its use", Submission(["vault.x"], [[1]]));
        AssertRefused("vault.x", Submission(["vault.x"], [[1]], Alice));
        Assert.Equal([1], Validate(Submission(["vault.x"], [[1]], Super)).Payloads[0].ToArray());
    }

    [Fact]
    public void Participant_can_be_used_only_by_allowed_identities()
    {
        AssertRefused("mine.x", Submission(["mine.x"], [[1]]));
        AssertRefused("mine.x", Submission(["mine.x"], [[1]], new TransactionProof("digest", "alice:guess"u8.ToArray())));
        Assert.Equal([1], Validate(Submission(["mine.x"], [[1]], Alice)).Payloads[0].ToArray());
        Assert.Equal([1], Validate(Submission(["open.x"], [[1]])).Payloads[0].ToArray());
    }

    [Fact]
    public void Invalid_submissions_are_rejected_with_specific_reason()
    {
        AssertRefused("scheme 'sasl' is invalid", Submission(["open.x"], [[1]], new TransactionProof("sasl", [1])));
        AssertRefused("scheme 'x509' is invalid", Submission(["open.x"], [[1]], new TransactionProof("x509", "CN=root"u8.ToArray())));
        AssertRefused("at most 4096 bytes", Submission(["open.x"], [[1]], new TransactionProof("digest", new byte[TransactionProof.MaxLength + 1])));
        AssertRefused("at most 64 proofs", Submission(["open.x"], [[1]], [.. Enumerable.Repeat(Alice, TransactionProof.MaxCount + 1)]));
        AssertRefused("one operation for each participant", Submission(["open.x"], []));
        AssertRefused("no participant 'stranger.x'", Submission(["stranger.x"], [[1]]));
        AssertRefused("no participant 'a b'", Submission(["a b"], [[1]]));
        AssertRefused("named twice", Submission(["open.x", "open.x"], [[1], [2]]));
        AssertRefused("LockWait", Submission(["open.x"], [[1]]) with { LockWait = -1 });
        AssertRefused("VoteTimeout", Submission(["open.x"], [[1]]) with { VoteTimeout = TransactionRequest.MaxTimeout + 1 });
        AssertRefused("acceptor on server 9", Submission(["open.x"], [[1]]) with { Protocol = 3, Sites = [9] });
        AssertRefused("1 to 64 participants", Submission([], []));
        AssertRefused("at most 1048576", Submission(["open.x"], [new byte[TransactionRequest.MaxPayload + 1]]));
    }

    [Fact]
    public void Administrator_is_recognized_only_by_valid_digest_proof()
    {
        Assert.True(IsSuper([Alice, Super]));
        Assert.False(IsSuper([Alice]));
        Assert.False(IsSuper([new TransactionProof("super", [])]));
        Assert.False(IsSuper([]));
        Assert.False(IsSuper(null));
    }

    [Theory]
    [InlineData("secret of this server", true, true)]
    [InlineData("secret of this server", false, false)]
    [InlineData("a guess at the secret", true, false)]
    public void Forwarded_identities_count_only_from_a_silo_with_the_secret_and_are_not_passed_on(
        string secret, bool isFromSilo, bool counts)
    {
        var (sender, receiver) = (Create(secret).Callers, Create("secret of this server").Callers);
        sender.Connection = Credentials.Server;
        sender.Forward();
        receiver.Receive(isFromSilo);
        Assert.Equal(counts, receiver.Admit([]).IsSuper);
        Assert.Empty(Orleans.Runtime.RequestContext.Keys);
    }

    [Fact]
    public void Ticket_is_valid_in_the_other_ensemble_of_a_pair_but_not_in_a_detached_copy()
    {
        var seal = new TransactionTicketSigner("secret"u8.ToArray(), "eu").Seal("root:7:1", 1_000);
        var eu = new StandbyEnsemble("eu", []) { ClusterId = "eu" };
        var pair = new StandbyRecord
        {
            Pair = 7, Generation = 2, IsSecond = true, Base = default, First = eu, Second = eu, Key = default,
        };

        Assert.Equal((true, false), (IsValid("us", pair), IsValid("eu", pair.Detach())));

        bool IsValid(string name, StandbyRecord record) => new TransactionTicketSigner(
            "secret"u8.ToArray(),
            name,
            () => new RootStandbyState(record, 2, 0) { Lineage = default(Lineage).With(record) })
            .IsSealed("root:7:1", 1_000, seal);
    }

    [Fact]
    public void Ticket_is_valid_only_in_its_history_and_an_upgrade_keeps_the_seals_of_the_last_release()
    {
        HistoryId[] histories =
            [HistoryId.None, new(1), new HistoryId(2).WithOriginal(true), new HistoryId(3).WithOriginal(true)];

        var accepted = histories.Select(issuer => Create(issuer).Seal("root:7:1", 1_000))
            .Select(seal => string.Concat(histories.Select(h => Create(h).IsSealed("root:7:1", 1_000, seal) ? 1 : 0)));

        Assert.Equal(["1100", "1100", "0010", "0001"], accepted);

        static TransactionTicketSigner Create(HistoryId id) => new("secret"u8.ToArray(), "one", readOrigin: () => id);
    }

    [Fact]
    public void Transaction_ticket_is_valid_only_for_its_id_expiry_and_cluster()
    {
        var signer = new TransactionTicketSigner("secret"u8.ToArray(), "one");
        var seal = signer.Seal("root:7:1", 1_000);
        Assert.True(signer.IsSealed("root:7:1", 1_000, seal));
        Assert.False(signer.IsSealed("root:7:2", 1_000, seal));
        Assert.False(signer.IsSealed("root:7:1", 1_001, seal));
        Assert.False(signer.IsSealed("root:7:1", 1_000, seal[1..]));
        Assert.False(signer.IsSealed("root:7:1", 1_000, null));
        Assert.False(signer.IsSealed(null, 1_000, seal));
        Assert.False(new TransactionTicketSigner("secret"u8.ToArray(), "two").IsSealed("root:7:1", 1_000, seal));
        Assert.False(new TransactionTicketSigner("other"u8.ToArray(), "one").IsSealed("root:7:1", 1_000, seal));
    }

    [Theory]
    [InlineData("digest:alice")]
    [InlineData("digest:alice:short")]
    [InlineData("ip:10.0.0.0/8")]
    [InlineData("world:everybody")]
    public void Participant_allow_list_rejects_malformed_or_unauthenticated_identities(string entry) =>
        Assert.Contains(entry, Assert.Throws<ArgumentException>(() => ParticipantAccessList.Parse("mine", [entry])).Message, StringComparison.Ordinal);

    [Fact]
    public void Timeline_for_other_users_omits_reasons_of_No_votes_and_aborts()
    {
        var (id, role) = (TransactionId.Parse("root:1:1"), TransactionRole.Coordinator);
        var store = new TransactionTimelineStore(1, "root", 100, new TimelineBlocks(1 << 20, _ => { }));
        var abort = new TransactionRecord.Decided(Decision.Abort, null, "by hand) /secret");
        var vote = new TransactionMessage.Voted(TransactionVote.No("/secret"));
        store.Add(id, new(0, role, TimelineKind.Sent, role, vote));
        store.Add(id, new(0, role, TimelineKind.Forced, Record: abort));
        store.Add(id, new(0, role, TimelineKind.Forced, Record: abort with { ByHand = true }));

        Assert.All(store.Of(id, withReasons: true), l => Assert.Contains("/secret", l.What, StringComparison.Ordinal));
        Assert.Equal(
            ["→ coordinator: Vote No", "forces abort", "forces abort (by hand)"],
            store.Of(id, withReasons: false).Select(l => l.What));
    }

    private TransactionRequest Validate(TransactionSubmission submission) =>
        _reader.Validate(submission, _callers.Identify(submission.Proofs));

    private bool IsSuper(TransactionProof[]? proofs) => _callers.Admit(proofs).IsSuper;

    private static (SubmissionValidator Validator, CallerAuthenticator Callers) Create(
        string secret = "0123456789abcdef")
    {
        var quorum = new QuorumConfiguration(Zxid.Zero, [new Member(new ServerId(1), MemberRole.Participant)]);
        var options = new GrainKeeperServerOptions
        {
            Self = new ServerId(1),
            ClusterId = "doors",
            Configuration = quorum,
            DataDirectory = "/nowhere",
            Replica = new ReplicaOptions
            {
                Secret = Encoding.ASCII.GetBytes(secret),
                SuperDigest = "super:DyNYQEQvajljsxlhf5uS4PJ9R28=",
            },
        };
        var mine = ParticipantAccessList.Parse("mine", ["digest:" + AliceDigest]);
        var open = ParticipantAccessList.Parse("open", ["world:anyone"]);
        var kinds = new ParticipantRegistry(
            new EmptyServiceProvider(),
            [Kind("vault"), Kind("mine") with { Allows = mine.Contains }, Kind("open") with { Allows = open.Contains }],
            new NoDatabases());
        return (new(kinds, new EnsembleDirectory([], quorum, directory: null), options), new(options));
    }

    private static ParticipantKind Kind(string name) => new(name, TreeName.Root, (_, _) => throw new NotSupportedException("nothing is prepared here"));

    private static TransactionSubmission Submission(string[] participants, byte[][] operations, params TransactionProof[] transactionProof) =>
        new("root:7:1", (int)CommitProtocol.TwoPhase, participants, operations, []) { Proofs = transactionProof };

    private static byte[] Multi(string path)
    {
        var body = new ArrayBufferWriter<byte>();
        var writer = new JuteWriter(body);
        MultiHeader.Request(OpCode.Delete).Write(writer);
        new PathVersionRequest(Encoding.UTF8.GetBytes(path), -1).Write(writer);
        MultiHeader.End.Write(writer);
        return body.WrittenSpan.ToArray();
    }

    private void AssertRefused(string message, TransactionSubmission submission) =>
        Assert.Contains(
            message, Assert.Throws<FormatException>(() => Validate(submission)).Message, StringComparison.Ordinal);

    private sealed class EmptyServiceProvider : IServiceProvider
    {
        public object? GetService(Type serviceType) => null;
    }
}
