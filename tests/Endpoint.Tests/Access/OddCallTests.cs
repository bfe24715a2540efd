using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Endpoint.Tests.Hosting;

namespace GrainKeeper.Endpoint.Tests.Access;

/// <summary>
/// Sends odd and damaged calls of a user and of the administrator to two servers. The simulation has no such calls,
/// because grains answer them. A server that stops ends the process of this test.
/// </summary>
[Trait("Tier", "Full")]
public sealed class OddCallTests(RestrictedServer restricted) : IClassFixture<RestrictedServer>
{
    private static readonly OpCode[] Calls = Array.FindAll(Enum.GetValues<OpCode>(), t => t >= OpCode.GetServerInfo);

    private readonly Random _random = new(1);
    private readonly Dictionary<string, HashSet<TransactionStatus>> _outcomes = [];
    private int _leader = 1;

    [Fact]
    public async Task Servers_survive_odd_calls_and_apply_exactly_the_committed_transactions()
    {
        await using var link = await restricted.OpenForCallsAsync();
        var answered = new HashSet<OpCode>();
        for (var round = 0; round < TestDepth.Of(gate: 40, whole: 400); round++)
        {
            TransactionAnswer? ticket = null;
            await Eventually.Is(
                async () => (ticket = await CallAsync(link, OpCode.AllotTransaction, w => w.Int(Number()))) is
                    { Status: TransactionStatus.Allotted },
                "an id");
            var outcomes = _outcomes[ticket!.Transaction!] = [];
            for (var left = One(1, 1, 3); left > 0; left--)
            {
                var answer = await CallAsync(
                    link, OpCode.SubmitTransaction, w => Write(OpCode.SubmitTransaction, ticket, w));
                if (answer is { Status: TransactionStatus.Committed or TransactionStatus.Aborted })
                {
                    outcomes.Add(answer.Status);
                }
            }

            foreach (var type in Calls.Where((_, i) => (i + round) % 3 == 0))
            {
                var (header, _) = await link.AskAsync(type, w => w.WriteRaw(Damage(BodyOf(type, ticket))));
                answered.UnionWith(header.Error == ErrorCode.Ok ? [type] : []);
            }
        }

        // That call needs the key of a pair.
        Assert.Equal([OpCode.AskStandby], Calls.Except(answered));
        var ended = _outcomes.Where(o => o.Value.Count > 0).ToDictionary(o => o.Key, o => Assert.Single(o.Value));
        Assert.Equal([TransactionStatus.Committed, TransactionStatus.Aborted], ended.Values.Distinct().Order());
        var committed = ended.Where(o => o.Value == TransactionStatus.Committed).Select(o => o.Key).ToHashSet();
        foreach (var server in new[] { restricted.Server, restricted.Follower })
        {
            await using var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
            {
                Servers = ConnectString.Parse($"127.0.0.1:{server.Port}"),
                ClusterId = "endpoint",
                Credentials = [ClientCredentials.Parse("digest:" + Caller.User.Login)],
            });
            await Eventually.Is(
                async () => committed.SetEquals((await client.GetChildrenAsync("/")).Names.Where(ended.ContainsKey)),
                "the nodes of the committed transactions");
        }
    }

    private async Task<TransactionAnswer?> CallAsync(WireClient link, OpCode type, Action<CallWriter> write)
    {
        var (header, body) = await link.AskAsync(type, RestrictedServer.CallOf(write, _leader));
        var answer = header.Error == ErrorCode.Ok ? new CallReader(body).Record(TransactionCallCodec.ReadAnswer) : null;

        // The administrator's calls can move the leadership.
        _leader = answer is { Status: TransactionStatus.NotLeader } ? 1 - _leader : _leader;
        return answer;
    }

    private T One<T>(params T[] values) => values[_random.Next(values.Length)];

    private T Rarely<T>(T usual, params T[] odd) => _random.Next(12) == 0 ? One(odd) : usual;

    private int Number() => One(0, 1, 2, 20, 10_001, -1, int.MaxValue, int.MinValue);

    private string Text() => One("", "root", "tree.root", "/", "/a", "a\0\n", "root:1:1", new string('x', 70_000));

    private byte[] Damage(byte[] body)
    {
        var at = _random.Next(body.Length);
        var flipped = (byte)(body[at] ^ (1 << _random.Next(8)));
        return Rarely(body, body[..at], [.. body[..at], flipped, .. body[(at + 1)..]]);
    }

    private byte[] BodyOf(OpCode type, TransactionAnswer ticket)
    {
        var writer = new CallWriter();
        writer.Int(Rarely(One(0, 1), -1, int.MaxValue));
        writer.Text(Rarely("root", "other", "", "a/b"));
        Write(type, ticket, writer);
        return writer.Written.ToArray();
    }

    private void Write(OpCode type, TransactionAnswer ticket, CallWriter writer)
    {
        var proofs = Rarely(
            One(Caller.User, Caller.Administrator).Proofs,
            [],
            [.. Caller.User.Proofs, .. Enumerable.Range(1, One(63, 64)).Select(LongProof)],
            [.. Caller.User.Proofs, new("x509", new byte[TransactionProof.MaxLength + One(0, 1)])]);
        switch (type)
        {
            case OpCode.SubmitTransaction:
                writer.Record(Submission(ticket) with { Proofs = proofs }, TransactionCallCodec.Write);
                writer.Int(Rarely(1_000, 0, -1));
                return;
            case OpCode.AskTransaction or OpCode.ShowTransaction:
                var id = Rarely(ticket.Transaction!, Text());
                writer.Record(new TransactionQuery(id, ticket.Until, ticket.Seal, proofs), TransactionCallCodec.Write);
                writer.Int(One(0, -1, int.MinValue));
                return;
            case OpCode.ResolveTransaction:
                writer.Text(Text());
                writer.Text(Text());
                writer.Bool(true);
                break;
            case OpCode.AllotTransaction or OpCode.ListTransactions or OpCode.ListLoggedTransactions
                or OpCode.ListDatabases:
                writer.Int(Number());
                break;
            case OpCode.Inspect:
                long[]? Ids() => One<long[]?>(null, [], [0], [0, -1, long.MaxValue]);
                var topic = One(Enum.GetValues<InspectionTopic>());
                var (path, limit, filter) = (Rarely("/", Text()), Rarely(9, Number()), Rarely(null, Text()));
                writer.Bytes(new InspectionQuery(topic, path, limit, default, true, filter, Ids(), Ids()).Encode());
                break;
            case OpCode.EndSession:
                writer.Long(Number());
                break;
            case OpCode.HandOver:
                writer.OptionalLong(Number());
                break;
            case OpCode.FindMoment:
                writer.Texts([Text(), Text()]);
                break;
            case OpCode.Migrate:
                var migration = new MigrationRequest { Action = (MigrationAction)Number(), Proofs = proofs };
                writer.Record(migration, MigrationCallCodec.Write);
                return;
            case OpCode.ManageStandby or OpCode.AskStandby:
                var action = One(Enum.GetValues<StandbyAction>());
                writer.Bytes(new StandbyRequest { Action = action, Number = Number(), Proofs = proofs }.Encode());
                return;
            case OpCode.Recover:
                writer.Bytes(Encoding.UTF8.GetBytes(Text()));
                writer.Bytes(new byte[One(0, 32)]);
                break;
            case OpCode.GetServerInfo or OpCode.GetServerStatus:
                return;
            default:
                throw new NotSupportedException($"this test has no body for {type}: add one");
        }

        writer.Records(proofs, TransactionCallCodec.Write);

        static TransactionProof LongProof(int n) => new("digest", Encoding.ASCII.GetBytes($"{n}".PadRight(1_024, 'u')));
    }

    /// <summary>Each submission creates the node that is named after its transaction.</summary>
    private TransactionSubmission Submission(TransactionAnswer ticket)
    {
        var length = Rarely(0, TransactionRequest.MaxPayload - One(0, 100, 150, 200, 70_000));
        var expanding = Enumerable.Range(1, One(64, 4_000)).Select(n => new AclEntry((Permissions)n, "auth", ""));
        var acl = Rarely(AclList.Open, AclList.Inherited, AclList.Creator, new AclList(expanding));
        var operations = WireClient.Bytes(w =>
        {
            MultiHeader.Request(OpCode.Create).Write(w);
            w.WriteString("/" + ticket.Transaction);
            w.WriteBuffer(new byte[length]);
            AclJuteConverter.Write(w, acl);
            w.WriteInt(Rarely(0, 1, -1, RestoreFlags.AnyAcl, RestoreFlags.RaiseSequence));
            MultiHeader.Request(Rarely(OpCode.Check, OpCode.Delete, OpCode.TryRemove, OpCode.SetData)).Write(w);
            w.WriteString(Rarely("/", Text(), "/zookeeper"));
            w.WriteInt(One(-1, -1, -1, 5));
            MultiHeader.End.Write(w);
        });
        var protocol = Rarely((int)One(Enum.GetValues<CommitProtocol>()), 0, -1, 4);
        var sites = Rarely<int[]>(protocol == (int)CommitProtocol.PaxosCommit ? [1] : [], [], [1, 1, 0], [9], [0, 1]);
        var participants = Rarely<string[]>(["tree.root"], [], ["tree.root", "tree.root"], [Text() + "?"]);
        return new(ticket.Transaction!, protocol, participants, Array.ConvertAll(participants, _ => operations), sites)
        {
            Until = Rarely(ticket.Until, 0, long.MaxValue),
            Seal = ticket.Seal,
            LockWait = Rarely(100, Number()),
            VoteTimeout = Rarely(0, Number()),
            TraceParent = Rarely(null, Text()),
            Awaited = Rarely<string[]>([], ["tree.root"], [Text()]),
        };
    }
}
