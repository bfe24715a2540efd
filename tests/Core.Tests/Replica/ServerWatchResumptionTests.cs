using System.Globalization;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Reconfiguration;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>
/// Tests persistent watches that resume after a given transaction. The server replays the missed events from memory or from the log, and they must equal the live ones.
/// </summary>
public class ServerWatchResumptionTests
{
    private static readonly string[] Persistent = ["/n0", "/n1/n0"];
    private static readonly string[] Recursive = ["/", "/n1"];
    private static readonly AclList AnnasAcl = Frames.Acl(Permissions.All, "digest", DigestOf("anna:secret"));
    private static readonly AclList BobsAcl = Frames.Acl(Permissions.All, "digest", DigestOf("bob:secret"));

    [Fact]
    [Trait("Tier", "Full")]
    public void Resumed_watches_deliver_the_same_events_as_live_watches()
    {
        var (reported, withheld) = (0, 0);
        for (var seed = 0; seed < 40; seed++)
        {
            var random = new Random(seed);
            var ensemble = Ensemble(recent: random.Next(2) == 0 ? 4 : 1_000);
            var live = new ResumingWatcher(ensemble.Follower, "anna:secret");
            var all = new ResumingWatcher(ensemble.Follower, "anna:secret", "bob:secret");
            Assert.Equal(ResumeWatchesStatus.Live, live.Ask(-1, WatchEventPosition.End, 100).Status);
            Assert.Equal(ResumeWatchesStatus.Live, all.Ask(-1, WatchEventPosition.End, 100).Status);
            var randomWriter = new RandomWriter(ensemble, random);
            for (var i = 0; i < 60; i++)
            {
                randomWriter.Write();
            }

            var expected = live.Events();
            Assert.Equal(expected.OrderBy(e => e.At).Select(e => e.At), expected.Select(e => e.At));
            (reported, withheld) = (reported + expected.Count, withheld + all.Events().Count - expected.Count);
            for (var again = 0; again < 4 && expected.Count > 0; again++)
            {
                var seen = again == 0 ? -1 : random.Next(expected.Count);
                var from = seen < 0 ? WatchEventPosition.After(new Zxid(live.Began)) : expected[seen].At;
                if (random.Next(2) == 0)
                {
                    // After all events of the transaction.
                    from = WatchEventPosition.After(from.Zxid);
                    seen = expected.FindLastIndex(e => e.At.Zxid <= from.Zxid);
                }

                var later = new ResumingWatcher(ensemble[random.Next(1, 4)], "anna:secret");
                Assert.Equal(ResumeWatchesStatus.Live, later.CatchUp(from, random.Next(1, 30)));
                var after = later.Events();
                Assert.True(expected.Skip(seen + 1).SequenceEqual(after), $"seed {seed}, from {from}:\n{string.Join('\n', expected.Skip(seen + 1))}\nbut\n{string.Join('\n', after)}");

                randomWriter.Client.Create($"/last{again}");
                Assert.Equal([$"NodeCreated /last{again}"], later.Events().Select(e => e.Text));
                expected.AddRange(live.Events());
            }
        }

        Assert.True(reported > 800 && withheld > 200, $"{reported} delivered, {withheld} withheld");
    }

    [Fact]
    public void Requests_behind_a_ResumeWatches_that_reads_the_log_are_answered_in_order()
    {
        var ensemble = Ensemble(recent: 2);
        var writer = new TestClient(ensemble.Leader).Connect();
        writer.Create("/a");
        for (var i = 0; i < 20; i++)
        {
            writer.Error(OpCode.SetData, Frames.SetData("/a", "x"));
        }

        var client = new TestClient(ensemble.Follower).Connect();
        client.TakeReceived();
        var write = client.Send(OpCode.SetData, Frames.SetData("/a", "1"));
        var resume = client.Send(OpCode.ResumeWatches, Frames.ResumeWatches(0, WatchEventPosition.End, 1_000, [], ["/"]));
        var read = client.Send(OpCode.GetData, Frames.PathWatch("/a"));
        var again = client.Send(OpCode.ResumeWatches, Frames.ResumeWatches(0, WatchEventPosition.End, 1_000, [], ["/"]));
        var last = client.Send(OpCode.SetData, Frames.SetData("/a", "2"));
        ensemble.Run();

        Assert.Equal([$"{write}:Ok", $"{resume}:Ok", $"{read}:Ok", $"{again}:Ok", $"{last}:Ok"], client.TakeReceived());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Events_of_a_large_transaction_need_one_read_of_the_log_for_all_pages()
    {
        const int Count = 2_000;
        var ensemble = Ensemble(recent: 2);
        var writer = new TestClient(ensemble.Leader).Connect();
        writer.Ask(OpCode.Multi, Frames.Multi([(OpCode.Create, Frames.Create("/a")), .. Enumerable.Range(0, Count).Select(i => (OpCode.Create, Frames.Create($"/a/{i}")))]));
        var before = WatchEventPosition.After(new Zxid(writer.Received[^1].Zxid));
        Assert.Equal(ErrorCode.Ok, writer.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", Count + 1)));
        string[] later = [.. Enumerable.Range(0, 10).Select(i => writer.Create($"/later{i}"))];

        var watcher = new ResumingWatcher(ensemble.Follower);
        Assert.Equal(ResumeWatchesStatus.Live, watcher.CatchUp(before, 300));
        string[] expected = [.. Enumerable.Range(0, Count).Select(i => $"NodeDeleted /a/{i}"), "NodeDeleted /a", .. later.Select(p => $"NodeCreated {p}")];
        Assert.Equal(expected.Order(StringComparer.Ordinal), watcher.Events().Select(e => e.Text).Order(StringComparer.Ordinal));
        Assert.Equal(1, ensemble.Follower.LogReads);
    }

    [Fact]
    public void Clients_that_disconnect_while_the_log_is_read_do_not_affect_other_watchers()
    {
        var ensemble = Ensemble(recent: 2);
        var writer = new TestClient(ensemble.Leader).Connect();
        for (var i = 0; i < 20; i++)
        {
            writer.Create($"/n{i}");
        }

        var watchers = Enumerable.Range(0, 30).Select(_ => new ResumingWatcher(ensemble.Follower)).ToList();
        watchers.ForEach(w => w.Send(0, WatchEventPosition.End, 1_000));
        foreach (var gone in watchers.Where((_, i) => i % 3 == 0))
        {
            gone.Client.Disconnect();
        }

        ensemble.Run();
        Assert.All(watchers.Where((_, i) => i % 3 != 0), w => Assert.Contains("NodeCreated /n0", w.Events().Select(e => e.Text)));
    }

    [Fact]
    public void ResumeWatches_from_before_the_purged_log_reports_lost_events_and_sets_the_watch()
    {
        var ensemble = Ensemble(recent: 2);
        var writer = new TestClient(ensemble.Leader).Connect();
        for (var i = 0; i < 20; i++)
        {
            writer.Create($"/n{i}");
        }

        ensemble.Follower.OldestInLog = new Zxid(writer.Received[^1].Zxid - 8);
        var late = new ResumingWatcher(ensemble.Follower);
        var (status, position) = late.Ask(writer.Received[2].Zxid, WatchEventPosition.End, 1_000);
        writer.Create("/later");

        Assert.Equal(ResumeWatchesStatus.Lost, status);
        Assert.Equal(WatchEventPosition.After(new Zxid(writer.Received[^2].Zxid)).Ordinal, position.Ordinal);
        Assert.True(position.Zxid >= new Zxid(writer.Received[^2].Zxid));
        Assert.Equal(["NodeCreated /later"], late.Events().Select(e => e.Text));
        Assert.Equal(ResumeWatchesStatus.Live, new ResumingWatcher(ensemble.Follower).CatchUp(WatchEventPosition.After(new Zxid(writer.Received[^6].Zxid)), 1_000));
    }

    [Fact]
    public void ACL_history_of_a_state_from_another_server_starts_at_its_copy()
    {
        var ensemble = new TestEnsemble(1);
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/a");
        Assert.Equal(Zxid.Zero, ensemble[1].State.AclHistory.Since);
        var copy = Restored(ensemble[1].State);

        Assert.Equal(copy.LastApplied, copy.AclHistory.Since);
        Assert.True(copy.LastApplied > Zxid.Zero);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void ACL_history_of_deleted_nodes_uses_at_most_8_MB()
    {
        var ensemble = new TestEnsemble(1);
        var client = new TestClient(ensemble[1]).Connect();
        var encoded = 0;
        for (var i = 0; i < 150; i++)
        {
            var acl = new AclList(Enumerable.Range(0, 1_000).Select(n => new AclEntry(Permissions.All, "digest", $"user-{i}-{n}:{new string('x', 100)}")));
            encoded = acl.Encoded.Length;
            Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create("/a", acl: acl)));
            Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Delete, Frames.PathVersion("/a")));
        }

        // Each ACL was used by two transactions: a create and a delete.
        var state = ensemble[1].State;
        var kept = (state.LastApplied.Counter - state.AclHistory.Since.Counter) / 2;
        Assert.InRange(kept * encoded, 7 << 20, 8 << 20);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void ACL_history_stores_a_repeatedly_used_ACL_only_once()
    {
        var ensemble = new TestEnsemble(1);
        var client = new TestClient(ensemble[1]).Connect();
        var acl = new AclList(Enumerable.Range(0, 1_000).Select(n => new AclEntry(Permissions.All, "digest", $"user-{n}:{new string('x', 100)}")));
        for (var i = 0; i < 150; i++)
        {
            Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create("/a", acl: acl)));
            Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Delete, Frames.PathVersion("/a")));
        }

        Assert.Equal(Zxid.Zero, ensemble[1].State.AclHistory.Since);
    }

    [Fact]
    public void ResumeWatches_with_invalid_arguments_fails_with_MarshallingError()
    {
        var ensemble = Ensemble(recent: 100);
        var client = new TestClient(ensemble.Follower).Connect();
        foreach (var body in new[]
        {
            Frames.ResumeWatches(-2, 1, 1, [], ["/"]), Frames.ResumeWatches(0, -1, 1, [], ["/"]), Frames.ResumeWatches(0, 1, 0, [], ["/"]), new byte[7],
        })
        {
            Assert.Equal(ErrorCode.MarshallingError, client.Error(OpCode.ResumeWatches, body));
        }

        Assert.Null(client.CloseReason);
    }

    [Theory]
    [InlineData(2)]
    [InlineData(1_000)]
    public void Replay_without_watches_or_of_large_transactions_advances_in_several_answers(int recent)
    {
        var ensemble = Ensemble(recent);
        var writer = new TestClient(ensemble.Leader).Connect();
        var from = WatchEventPosition.After(ensemble.Leader.State.LastApplied);
        writer.Create("/n0");
        Array.ForEach(
            [600_000, 600_000, 1], n => writer.Ask(OpCode.SetData, Frames.SetData("/n0", new string('x', n))));
        writer.Ask(OpCode.Delete, Frames.PathVersion("/n0"));
        var watcher = new ResumingWatcher(ensemble.Leader);

        var first = watcher.Ask(from.Zxid.Value, from.Ordinal, 100);
        var empty = writer.Ask(OpCode.ResumeWatches, Frames.ResumeWatches(first.Position.Zxid.Value, 0, 9, [], []));

        Assert.Equal(
            (ResumeWatchesStatus.More, ResumeWatchesStatus.Live), (first.Status, watcher.CatchUp(first.Position, 100)));
        Assert.Equal(
            ["NodeCreated /n0", .. Enumerable.Repeat("NodeDataChanged /n0", 3), "NodeDeleted /n0"],
            watcher.Events().Select(e => e.Text));
        Assert.Equal((ErrorCode.Ok, 20), (empty.Error, empty.Body.Length));
    }

    [Fact]
    public void Replay_has_the_events_of_containers_TTL_nodes_and_the_server_list()
    {
        var ensemble = ServerChanges.Start(ServerChanges.Options);
        var writer = new TestClient(ensemble.Leader).Connect();
        var before = WatchEventPosition.After(ensemble.Leader.State.LastApplied);
        writer.Change(1, 2, 3, 4);
        writer.Ask(OpCode.CreateContainer, Frames.Create("/c", flags: 4));
        writer.Ask(OpCode.CreateTtl, Frames.Create("/t", flags: 5, ttl: 1));
        writer.Ask(OpCode.Create2, Frames.Create("/n"));
        ensemble.Advance(61_000);

        var watcher = new ResumingWatcher(ensemble.Follower);

        Assert.Equal(ResumeWatchesStatus.Live, watcher.CatchUp(before, 100));
        Assert.Equal(
            "NodeDataChanged /zookeeper/config, NodeCreated /c, NodeCreated /t, NodeCreated /n, NodeDeleted /t",
            string.Join(", ", watcher.Events().Select(e => e.Text)));
    }

    [Theory]
    [InlineData(2, false, 2)]
    [InlineData(3, false, 1)]
    [InlineData(3, true, 2)]
    public void Cached_part_of_the_log_serves_only_later_positions_while_its_client_is_connected(
        int seen, bool disconnects, int reads)
    {
        var ensemble = Ensemble(recent: 2);
        var (first, second) = (new ResumingWatcher(ensemble.Follower), new ResumingWatcher(ensemble.Follower));
        var writer = new TestClient(ensemble.Leader).Connect();
        var created = Enumerable.Range(0, 12).Select(i => writer.Ask(OpCode.Create, Frames.Create($"/x{i}"))).ToList();
        first.Ask(created[3].Zxid, WatchEventPosition.End, 1);
        if (disconnects)
        {
            first.Client.Disconnect();
        }

        second.CatchUp(WatchEventPosition.After(new Zxid(created[seen].Zxid)), 100);

        Assert.Equal(created.Skip(seen + 1).Select(r => $"NodeCreated {r.Path}"), second.Events().Select(e => e.Text));
        Assert.Equal(reads, ensemble.Follower.LogReads);
    }

    private static ReplicaState Restored(ReplicaState state)
    {
        var copy = new ReplicaState();
        var (reader, writer) = (state.OpenState(), copy.BeginRestore());
        var more = true;
        while (more)
        {
            var slice = new System.Buffers.ArrayBufferWriter<byte>();
            more = reader.ReadNext(slice, 1_000);
            writer.Write(slice.WrittenSpan);
        }

        writer.Complete(reader.Zxid);
        return copy;
    }

    private static TestEnsemble Ensemble(int recent) => new(3, new ReplicaOptions { Zab = new ZabOptions { RecentTxns = recent } });

    private static string DigestOf(string proof) => AuthSchemes.Authenticate("digest", Encoding.UTF8.GetBytes(proof), Credentials.None, superDigest: null)!.Identities[0].Id;

    /// <summary>Makes all kinds of changes.</summary>
    private sealed class RandomWriter
    {
        private readonly Random _random;
        private readonly TestEnsemble _ensemble;

        public RandomWriter(TestEnsemble ensemble, Random random)
        {
            (_ensemble, _random) = (ensemble, random);
            Client = Connect();
        }

        public TestClient Client { get; }

        public void Write()
        {
            switch (_random.Next(8))
            {
                case 0:
                    Client.Ask(OpCode.Multi, Frames.Multi([.. Enumerable.Range(0, _random.Next(1, 4)).Select(_ => Change())]));
                    break;
                case 1:
                    var passing = Connect();
                    for (var i = 0; i < 3; i++)
                    {
                        var path = Path();
                        passing.Ask(OpCode.Create, Frames.Create(path, flags: 1, acl: Acl(path)));
                    }

                    passing.Ask(OpCode.CloseSession, []);
                    break;
                default:
                    var (type, body) = Change();
                    Client.Ask(type, body);
                    break;
            }
        }

        private TestClient Connect()
        {
            var client = new TestClient(_ensemble.Leader).Connect();
            client.SendRaw(
                Frames.Request(ReservedXid.Auth, OpCode.Auth, Frames.Auth("digest", "anna:secret")), Frames.Request(ReservedXid.Auth, OpCode.Auth, Frames.Auth("digest", "bob:secret")));
            return client;
        }

        private (OpCode Type, byte[] Body) Change() => Change(Path());

        private (OpCode Type, byte[] Body) Change(string path) => _random.Next(6) switch
        {
            0 => (OpCode.Delete, Frames.PathVersion(path)),
            1 => (OpCode.SetAcl, Frames.SetAcl(path, Acl(path))),
            2 or 3 => (OpCode.SetData, Frames.SetData(path, "x")),
            _ => (OpCode.Create, Frames.Create(path, acl: Acl(path))),
        };

        private string Path() => string.Concat(Enumerable.Range(0, _random.Next(1, 4)).Select(_ => $"/n{_random.Next(2)}"));

        // Anna never loses access to a path, which would hide its earlier events: see VisibilityTests.
        private AclList Acl(string path) =>
            path.StartsWith("/n0/n1", StringComparison.Ordinal) || path.StartsWith("/n1/n0", StringComparison.Ordinal)
                ? BobsAcl
                : _random.Next(3) == 0 ? AnnasAcl : AclList.Open;
    }

    /// <summary>A client that resumes its watches from a position.</summary>
    private sealed class ResumingWatcher
    {
        private readonly TestServer _server;
        public ResumingWatcher(TestServer server, params string[] identities)
        {
            _server = server;
            Client = new TestClient(server).Connect();
            foreach (var identity in identities)
            {
                Client.SendRaw(Frames.Request(ReservedXid.Auth, OpCode.Auth, Frames.Auth("digest", identity)));
            }
        }

        public TestClient Client { get; }

        public long Began { get; private set; }

        public int Send(long zxid, int ordinal, int max) => Client.Send(OpCode.ResumeWatches, Frames.ResumeWatches(zxid, ordinal, max, Persistent, Recursive));

        public (ResumeWatchesStatus Status, WatchEventPosition Position) Ask(long zxid, int ordinal, int max)
        {
            var xid = Send(zxid, ordinal, max);
            _server.Ensemble.Run();
            var reply = Assert.Single(Client.Received, r => r.Xid == xid);
            Assert.Equal(ErrorCode.Ok, reply.Error);
            var reader = new JuteReader(reply.Body);
            var status = (ResumeWatchesStatus)reader.ReadInt();
            var position = new WatchEventPosition(new Zxid(reader.ReadLong()), reader.ReadInt());
            Began = Began == 0 ? position.Zxid.Value : Began;
            return (status, position);
        }

        public ResumeWatchesStatus CatchUp(WatchEventPosition from, int max)
        {
            for (var asked = 0; ; asked++)
            {
                Assert.True(asked < 1_000, "the replay never ends");
                var (status, position) = Ask(from.Zxid.Value, from.Ordinal, max);
                if (status != ResumeWatchesStatus.More)
                {
                    return status;
                }

                Assert.True(position > from, $"no progress after {from}");
                from = position;
            }
        }

        /// <summary>The events received since the last call.</summary>
        public List<PositionedEvent> Events()
        {
            var events = new List<PositionedEvent>();
            foreach (var reply in Client.Received)
            {
                var reader = new JuteReader(reply.Body);
                if (reply.IsEvent)
                {
                    var e = WatcherEvent.Read(ref reader);
                    events.Add(new PositionedEvent(new WatchEventPosition(new Zxid(reply.Zxid), reader.ReadInt()), Text(e.Type, e.Path)));
                }
                else if (reply.Xid > 0 && reply.Body.Length > 0)
                {
                    var (_, _, _) = (reader.ReadInt(), reader.ReadLong(), reader.ReadInt());
                    for (var left = reader.ReadInt(); left > 0; left--)
                    {
                        var at = new WatchEventPosition(new Zxid(reader.ReadLong()), reader.ReadInt());
                        events.Add(new PositionedEvent(at, Text(reader.ReadInt(), reader.ReadBuffer())));
                    }
                }

                Assert.Equal(0, reader.Remaining);
            }

            Client.Received.Clear();
            return events;
        }

        private static string Text(int type, ReadOnlySpan<byte> path) => string.Create(CultureInfo.InvariantCulture, $"{(WatchEventType)type} {Encoding.UTF8.GetString(path)}");
    }

    private readonly record struct PositionedEvent(WatchEventPosition At, string Text);
}
