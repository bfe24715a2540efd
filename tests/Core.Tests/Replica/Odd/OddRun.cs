using System.Buffers;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Core.Tests.Replica.Transactions;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica.Odd;

/// <summary>
/// Sends <see cref="OddRequests"/> to three simulated servers, between votes, snapshots, full disks and elections. A
/// server that would stop throws an exception.
/// </summary>
internal sealed class OddRun
{
    private static readonly string LongLogin = new('u', AuthSchemes.LongestUser - 2);

    private readonly Random _random;
    private readonly OddRequests _requests;
    private readonly TestEnsemble _ensemble;
    private readonly Client?[] _clients = new Client?[5];
    private readonly List<Vote> _votes = [];
    private long _transactions;

    public OddRun(int seed, int maxFrame)
    {
        _random = new Random(seed);
        _requests = new OddRequests(_random, maxFrame);
        _ensemble = CreateEnsemble(maxFrame);
    }

    /// <summary>The operations, flags of creates and outcomes that have succeeded.</summary>
    public HashSet<object> Succeeded { get; } = [];

    /// <summary>Creates servers with all features, and the lowest possible limit of transactions.</summary>
    public static TestEnsemble CreateEnsemble(int maxFrame)
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions
        {
            MaxFrame = maxFrame,
            MaxTxnBytes = maxFrame + 65_536,
            EnforceQuota = true,
            Audit = true,
            Sasl = true,
            Reconfiguration = true,
            Membership = "server.1=a:1:2;3\nserver.2=b:1:2;3\nserver.3=c:1:2;3"u8.ToArray(),
            SuperDigest = DigestIdentity.Of("super", "password"),
            ContainerCheckInterval = 500,
            MaxLockWait = 300,
            SnapshotSliceBytes = 256,
        });
        var buffer = new ArrayBufferWriter<byte>();
        ensemble.Sent = (_, envelope) =>
        {
            buffer.ResetWrittenCount();
            ZabEnvelopeCodec.Encode(buffer, envelope);
            ZabEnvelopeCodec.Decode(buffer.WrittenMemory);
        };
        return ensemble;
    }

    /// <summary>Asserts that all logs keep the limit, and that all servers and a snapshot have one state.</summary>
    public static void AssertAgreement(TestEnsemble ensemble)
    {
        var copy = new ReplicaState();
        TransactionLogProbe.Copy(ensemble.Leader.State, copy);
        var expected = Describe(copy);
        foreach (var server in ensemble.Servers)
        {
            Assert.Empty(server.Faults);
            Assert.InRange(server.Log.Max(txn => txn.Payload.Length), 1, ensemble.Options.MaxTxnBytes);
            Assert.Equal(expected, Describe(server.State));
        }

        static string[] Describe(ReplicaState state) =>
        [
            $"{state.LastApplied}", TreeText.Of(state.Tree), string.Join(' ', state.Sessions.ToSortedArray()),
            .. state.ReplyCache.ToSortedArray().Select(s => $"{s} {state.ReplyCache.LastWriteOf(s)}"),
            .. TransactionLogProbe.Describe(state.TransactionRecordTable.ToArray()),
        ];
    }

    public void Run(int steps)
    {
        for (var step = 0; step < steps; step++)
        {
            Step();
            if (_random.Next(3) > 0)
            {
                Settle();
            }
        }

        while (_votes.Count > 0)
        {
            Continue(_votes[0]);
            _ensemble.Advance(100);
            Settle();
        }

        _ensemble.Advance(1_000);
        Settle();
        Assert.All(_clients, c => Assert.True(c is null || c.Link.CloseReason is not null || c.Pending.Count == 0));
        AssertAgreement(_ensemble);

        // All sessions expire, and all servers load their files.
        _ensemble.Advance(10_000);
        Elect(_ensemble.Servers);
        AssertAgreement(_ensemble);
        Assert.Equal((0, 0), (_ensemble.Leader.State.Sessions.Count, _ensemble.Leader.State.Tree.EphemeralCount));
    }

    private void Step()
    {
        var server = _ensemble.Servers[_random.Next(3)];
        switch (_random.Next(100))
        {
            case < 66:
                Send(_random.Next(_clients.Length), server);
                break;
            case < 74:
                Settle();
                var who = Credentials.None.Authenticate("digest", Encoding.ASCII.GetBytes(LongLogin), null)!;
                var (number, operations) = (++_transactions, TreeOperations.Encode(who, _requests.NextVote()));
                _votes.Add(new Vote(number, _ensemble.Leader.Prepare(number, operations, 200 * _random.Next(2))));
                break;
            case < 92 when _votes.Count > 0:
                Settle();
                Continue(_votes[_random.Next(_votes.Count)]);
                break;
            case 97:
                var capacity = _random.Next(3) == 0 ? new AvailableCapacity(0, 300, 0) : AvailableCapacity.Unlimited;
                _ensemble.Servers.ForEach(s => s.Step(new ReplicaInput.DataCapacityChanged(capacity)));
                break;
            case 98:
                server.SaveSnapshot(betweenSlices: () => Send(_random.Next(_clients.Length), server));
                break;
            case 99:
                Elect([server]);
                break;
            default:
                _ensemble.Advance(_random.Next(600));
                break;
        }
    }

    private void Send(int slot, TestServer server)
    {
        if (_clients[slot] is not { Link.CloseReason: null } client)
        {
            Settle();
            client = _clients[slot] = Connect(slot, server, _random.Next(3) > 0 ? _clients[slot] : null);
        }

        var frames = new byte[_random.Next(4) == 0 ? 8 : 1][];
        for (var i = 0; i < frames.Length; i++)
        {
            var type = _requests.NextType();
            var xid = WriteRequestFormat.IsWrite(type) ? ++client.Writes - (_random.Next(50) == 0 ? 1 : 0) : 1_000_000;
            frames[i] = _requests.NextFrame(xid, type);
            client.Pending.Enqueue(type.IsCreate() ? [type, _requests.LastFlags] : [type]);
        }

        client.Link.SendRaw(frames);
    }

    /// <summary>The clients are anonymous, or have a long name, all possible identities, or all permissions.</summary>
    private Client Connect(int slot, TestServer server, Client? earlier)
    {
        var link = new TestClient(server, keptResults: slot % 2 * 16)
            .Connect(session: earlier?.Link.SessionId ?? 0, password: earlier?.Link.Password);
        string[] logins = slot switch
        {
            0 => [],
            2 when _random.Next(12) == 0 =>
                [.. Enumerable.Range(0, Credentials.MaxIdentities).Select(n => n + LongLogin)],
            1 or 2 => [LongLogin],
            _ => ["super:password"],
        };
        link.SendRaw([.. logins.Select(l => Frames.Request(ReservedXid.Auth, OpCode.Auth, Frames.Auth("digest", l)))]);
        var client = new Client(link) { Writes = earlier?.Writes ?? 0 };
        Array.ForEach(logins, _ => client.Pending.Enqueue([]));
        return client;
    }

    /// <summary>Takes the next step that the host of a participant would take.</summary>
    private void Continue(Vote vote)
    {
        var leader = _ensemble.Leader;
        if (vote.Ticket is { } ticket)
        {
            var cast = leader.TransactionLogEvents.OfType<TransactionLogEvent.Prepared>().LastOrDefault(
                p => p.Ticket == ticket);
            if (cast is { Vote.Kind: VoteKind.Yes })
            {
                leader.WritePrepared(vote.Number, cast.Redo);
                vote.Ticket = null;
                return;
            }
        }

        var commits = vote.Ticket is null && _random.Next(5) > 0;
        var decision = leader.WriteDecision(vote.Number, commits ? Decision.Commit : Decision.Abort);
        _ensemble.Run();
        commits &= leader.AnswerTo(decision) == "Done";
        var finish = leader.Finish(vote.Number, commits);
        _ensemble.Run();
        if (leader.AnswerTo(finish) is null)
        {
            // The answer follows the earlier proposals, which a busy leader delays to form a round.
            _ensemble.Advance(5);
        }

        Assert.Equal("Done", leader.AnswerTo(finish));
        leader.Forget(TransactionLogProbe.TreeKey(vote.Number));
        Succeeded.Add(commits ? Decision.Commit : Decision.Abort);
        _votes.Remove(vote);
    }

    /// <summary>Runs until the servers are idle, and matches the replies with the requests.</summary>
    private void Settle()
    {
        _ensemble.Run();
        while (_ensemble.Servers.Find(s => s.Tokens.Count > 0) is { } server)
        {
            var connection = server.Tokens[0].Connection;
            server.Tokens.RemoveAt(0);
            server.Step(new ReplicaInput.Authenticated(connection, new SaslAnswer(Name: LongLogin)));
            _ensemble.Run();
        }

        foreach (var client in _clients.OfType<Client>())
        {
            foreach (var reply in client.Link.Received.Where(r => !r.IsEvent))
            {
                Succeeded.UnionWith(client.Pending.Dequeue() is var asked && reply.Error == ErrorCode.Ok ? asked : []);
            }

            client.Link.Received.Clear();
        }

        if (_ensemble.Servers.Exists(s => !s.Core.Status.Serving))
        {
            // Only a raised floor of the epochs may end a leadership.
            Assert.Contains(_ensemble.Servers, s => s.State.Tree.TryFind(EpochFloor.Utf8Path, out _));
            Elect(_ensemble.Servers);
        }
    }

    private void Elect(List<TestServer> killed)
    {
        killed.ForEach(_ensemble.Kill);
        killed.ForEach(server => server.Restart());
        for (var slot = 0; slot < _clients.Length; slot++)
        {
            if (_clients[slot] is { Link: { CloseReason: null } link } && !_ensemble.Servers.Exists(Has))
            {
                link.Close("its server was killed");
            }

            bool Has(TestServer server) => server.Clients.ContainsKey(_clients[slot]!.Link.Id);
        }

        // A raised floor needs a second election.
        for (var round = 0; _ensemble.Servers.Exists(s => !s.Core.Status.Serving); round++)
        {
            Assert.InRange(round, 0, 2);
            var best = _ensemble.Servers.Find(s => s.Core.Status is { Role: ReplicaRole.Leading, Serving: true })
                ?? _ensemble.Servers.MaxBy(s => s.Peer.LastLogged)!;
            _ensemble.Servers.FindAll(s => !s.Core.Status.Serving)
                .ForEach(s => s.Step(new ReplicaInput.Zab(new ZabInput.Elected(best.Id))));
            _ensemble.Run();
        }
    }

    private sealed record Client(TestClient Link)
    {
        /// <summary>For each unanswered request, what its success shows.</summary>
        public Queue<object[]> Pending { get; } = [];

        public int Writes { get; set; }
    }

    private sealed class Vote(long number, long ticket)
    {
        public long Number => number;

        /// <summary>That of its request; null when its record is written.</summary>
        public long? Ticket { get; set; } = ticket;
    }
}
