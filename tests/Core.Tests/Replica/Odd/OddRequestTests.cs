using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica.Transactions;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica.Odd;

/// <summary>No request stops a server, or makes the replicas differ.</summary>
[Trait("Tier", "Full")]
public sealed class OddRequestTests
{
    private const int MaxFrame = 16_384;
    private const int LongestText = 15_000;

    private static readonly string Login = new string('u', 1_000) + ":password";

    // With that login, it leaves about 13,000 bytes of a transaction.
    private static readonly AclList Large = OddRequests.Expanding(66);

    /// <summary>Each makes a request grow with a text, and returns whether it was accepted.</summary>
    private static readonly Dictionary<string, Func<Grown, string, bool>> Growing = new()
    {
        ["data with auth"] = (g, text) => g.Ask(OpCode.Create, Frames.Create("/p/n", text, 0, Large)),
        ["data with inherit"] = (g, text) => g.Ask(OpCode.Create2, Frames.Create("/p/n", text, 0, AclList.Inherited)),
        ["sequential name"] = (g, text) => g.Ask(OpCode.Create, Frames.Create("/p/" + text, "", 3, Large)),
        ["restore"] = (g, text) =>
            g.Ask(OpCode.Create2, Frames.Create("/p/n", text, RestoreFlags.AnyAcl, Large), isRestore: true),
        ["conditional create"] = (g, text) => g.Ask(
            OpCode.Sync, ConditionalCreate.Encode(Frames.Create("/p/n", text, 3, Large), 1, "-lock-").ToArray()),
        ["placeholder that stays"] = (g, text) =>
            g.Ask(OpCode.Create2, Frames.Create("/p/" + text, "", (int)Placeholder.Mode, AclList.Inherited))
            && g.Ask(OpCode.Create, Frames.Create("/p/" + text), expected: ErrorCode.NodeExists),
        ["setACL"] = (g, text) => g.Ask(OpCode.Create, Frames.Create("/" + text))
            && g.Ask(OpCode.SetAcl, Frames.SetAcl("/" + text, Large)),
        ["raised version of an ACL"] = (g, text) => g.Ask(OpCode.Create, Frames.Create("/" + text, "", 0, Large))
            && g.Ask(OpCode.SetAcl, RaiseVersionRequest.Encode(TreeText.Utf8("/" + text), -2).ToArray(), true),
        ["multi"] = (g, text) => g.Ask(OpCode.Multi, Frames.Multi(
            (OpCode.Create, Frames.Create("/p/n", "", 2, AclList.Inherited)),
            (OpCode.SetData, Frames.SetData("/p", text)))),
        ["createIfNotExists"] = (g, text) => g.Ask(OpCode.CreateIfNotExists, Frames.Create("/p/n", text, 1, Large)),
        ["recursive removal"] = (g, text) =>
            "abcdefgh".All(name => g.Ask(OpCode.Create, Frames.Create($"/p/{name}{text}")))
            && g.Ask(OpCode.RemoveRecursive, Frames.PathLimit("/p", 100)),
        ["vote with auth"] = (g, text) => g.Commit(Frames.Create("/p/n", text, 0, Large)),
        ["vote with a sequential name"] = (g, text) => g.Commit(Frames.Create("/p/" + text, "", 2, Large)),
        ["vote with inherit"] = (g, text) => g.Commit(Frames.Create("/p/n", text, 0, AclList.Inherited)),
    };

    public static TheoryData<string> Kinds => [.. Growing.Keys];

    [Theory]
    [InlineData(MaxFrame, 8, 200)]
    [InlineData(100_000, 1, 40)]
    public void Servers_survive_odd_requests_and_agree(int maxFrame, int seedsOfGate, int seedsOfLongRun)
    {
        var succeeded = new HashSet<object>();
        for (var seed = 1; seed <= TestDepth.Of(seedsOfGate, seedsOfLongRun); seed++)
        {
            var run = new OddRun(seed, maxFrame);
            if (Record.Exception(() => run.Run(steps: 600)) is { } error)
            {
                Assert.Fail($"seed {seed}: {error}");
            }

            succeeded.UnionWith(run.Succeeded);
        }

        // Otherwise the generator would test only the refusal of an operation or flag.
        object[] all = [.. OddRequests.OfSessions, .. OddRequests.Flags, Decision.Commit, Decision.Abort];
        Assert.Empty(maxFrame == MaxFrame ? all.Except(succeeded) : []);
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    public void Request_is_refused_before_its_transaction_outgrows_the_log(string kind)
    {
        var (accepted, refused, largest) = (1, LongestText, 0);
        Assert.False(IsAccepted(refused));
        while (accepted + 1 < refused)
        {
            var length = (accepted + refused) / 2;
            (accepted, refused) = IsAccepted(length) ? (length, refused) : (accepted, length);
        }

        // A vote reserves space for the header of its commit.
        Assert.InRange(MaxFrame + 65_536 - largest, 0, 600);

        bool IsAccepted(int length)
        {
            var grown = new Grown();
            var result = Growing[kind](grown, new string('x', length));
            grown.Client.Ask(OpCode.CloseSession, []);
            largest = Math.Max(largest, grown.Ensemble.Leader.Log.Max(txn => txn.Payload.Length));
            if (refused - accepted <= 4)
            {
                OddRun.AssertAgreement(grown.Ensemble);
            }

            return result;
        }
    }

    [Theory]
    [InlineData(MaxFrame)]
    [InlineData(0xFFFFF)]
    public void Session_with_the_longest_ephemeral_names_closes_in_several_transactions(int maxFrame)
    {
        var ensemble = OddRun.CreateEnsemble(maxFrame);
        var client = new TestClient(ensemble.Follower).Connect();
        var longest = "/".PadRight(maxFrame - RequestHeader.Size - Frames.Create(string.Empty).Length, 'n');
        Assert.All(Enumerable.Range(0, 6), _ => client.Create(longest, flags: (int)CreateMode.EphemeralSequential));

        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.CloseSession, []));

        OddRun.AssertAgreement(ensemble);
        Assert.Equal(0, ensemble.Leader.State.Tree.EphemeralCount);
    }

    /// <summary>An ensemble whose node <c>/p</c> has a large ACL, with a client that numbers its writes.</summary>
    private sealed class Grown
    {
        private int _writes;

        public Grown()
        {
            Client = new TestClient(Ensemble.Follower, keptResults: 16).Connect();
            Client.Ask(OpCode.Auth, Frames.Auth("digest", Login));
            Assert.True(Ask(OpCode.Create, Frames.Create("/p", acl: Large)));
        }

        public TestEnsemble Ensemble { get; } = OddRun.CreateEnsemble(MaxFrame);

        public TestClient Client { get; }

        public bool Ask(OpCode type, byte[] body, bool isRestore = false, ErrorCode expected = ErrorCode.Ok)
        {
            var header = new RequestHeader(type == OpCode.Sync ? 999 : ++_writes, type) { IsRestore = isRestore };
            Client.SendRaw([.. Frames.Bytes(w => header.Write(w)), .. body]);
            Ensemble.Run();
            var reply = Client.Received[^1];
            var reader = new JuteReader(reply.Body);
            return reply.Error == expected
                && (type != OpCode.Multi || MultiHeader.Read(ref reader).Type != OpCode.Error);
        }

        public bool Commit(byte[] create)
        {
            var (leader, who) = (Ensemble.Leader, Credentials.None.Authenticate("digest", TreeText.Utf8(Login), null)!);
            leader.Prepare(1, TransactionLogProbe.OperationsOf(who, (OpCode.Create, create)));
            var vote = leader.TransactionLogEvents.OfType<TransactionLogEvent.Prepared>().Single();
            var record = vote.Vote.Kind == VoteKind.Yes ? leader.WritePrepared(1, vote.Redo) : 0;
            Ensemble.Run();
            var isPrepared = leader.AnswerTo(record) == "Done";
            leader.MustFinish(1, commit: isPrepared);
            return isPrepared;
        }
    }
}
