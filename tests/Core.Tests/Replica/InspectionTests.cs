using System.Buffers;
using System.Text;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

public class InspectionTests
{
    private const string KazooId = "0123456789abcdef0123456789abcde";

    private readonly TestEnsemble _ensemble = new(1);
    private readonly TestClient[] _clients;

    public InspectionTests() =>
        _clients = [.. Enumerable.Range(0, 4).Select(_ => new TestClient(_ensemble[1]).Connect(40_000))];

    private TestClient A => _clients[0];

    // Each entry is a client and its node. In the result, holders are capitals, and "!" marks a cycle.
    [Theory]
    [InlineData("a/l/_c_9-lock- b/l/_c_1-lock- c/l/_c_5-lock-", "/l Abc")]
    [InlineData("a/l/9__lock__ b/l/1__rlock__", "/l Ab")]
    [InlineData("a/l/9__rlock__ b/l/1__rlock__ c/l/2__lock__", "/l ABc")]
    [InlineData("a/l/9-__READ__ b/l/1-__READ__ c/l/2-__WRIT__ d/l/0-__READ__", "/l ABcd")]
    [InlineData("a/s/leases/1-lease- b/s/leases/2-lease-", "/s AB")]
    [InlineData("a/s/leases/1-lease- b/s/queue/2-lock- c/s/queue/3-lock- b/s/leases/2-lease-", "/s Abc")]
    [InlineData("a/s/leases/1-lease- b/s/locks/2-lock- b/s/leases/2-lease-", "/s Ab")]
    [InlineData("a/permits/s/1-lock- b/permits/s/2-lock- c/waiting/s/3-lock- c/permits/s/3-lock-", "/permits/s ABc")]
    [InlineData("a/permits/s/1-lock- b/permits/s/2-lock-", "/permits/s Ab")]
    [InlineData($"a/s/{KazooId}1 b/s/{KazooId}2 c/s-__lock__/3__lock__", "/s ABc")]
    [InlineData($"a/members/m- b/members/block- c/members/{KazooId}1", "")]
    [InlineData("a/x/lock- b/y/lock- c/z/lock- a/y/lock- b/z/lock- c/x/lock- d/x/lock-", "/x A!c!d, /y B!a!, /z C!b!")]
    [InlineData("a/x/lock- a/x/lock- b/y/lock- a/y/lock-", "/x Aa, /y Ba")]
    [InlineData("a/x/1-latch- b/y/1-latch- a/y/2-latch- b/x/2-latch-", "/x Ab, /y Ba")]
    [InlineData("a/s/leases/1-lease- b/x/lock- b/s/queue/lock- a/x/lock-", "/s A!b!, /x B!a!")]
    [InlineData("a/s/leases/1-lease- c/s/leases/2-lease- b/x/lock- b/s/queue/lock- a/x/lock-", "/s ACb, /x Ba")]
    [InlineData("a/x/1-leader-lock- b/y/1-leader-lock- a/y/2-leader-lock- b/x/2-leader-lock-", "/x Ab, /y Ba")]
    [InlineData("a/x/1-lock- b/y/1-lock- a/y/2-lock- b/x/2-lock- c/x/3-leader-lock-", "/x Abc, /y Ba")]
    [InlineData("a/1-lock- b/2-lock-", "/ Ab")]
    [InlineData("a/s/queue/1-lock- b/s/queue/2-lock-", "/s/queue Ab")]
    [InlineData("a/s/leases/1-lock- b/s/leases/2-lock-", "/s/leases Ab")]
    [InlineData("a/leases/1-lease- b/queue/2-lock-", "/ Ab")]
    [InlineData("a/waiting/s/1-lock- b/waiting/s/2-lock-", "/waiting/s Ab")]
    [InlineData("a/s-__lock__/1__lock__", "/s-__lock__ A")]
    [InlineData("a/x/takers/lock- b/y/takers/lock- a/y/takers/lock- b/x/takers/lock-", "/x/takers Ab, /y/takers Ba")]
    public void Locks_show_holders_waiters_and_cycles(string entries, string expected)
    {
        Enter(entries);
        Assert.Equal(expected, Locks());
        Assert.All(Scan(), found => Assert.Null(found.Warning));
    }

    // "?" marks an entry that may hold the lock.
    [Theory]
    [InlineData("a/l/1-lock- b/l/lock- c/l/lock-", "/l Ab?c", "DistributedLock.ZooKeeper")]
    [InlineData("a/l/x-1- b/l/2-lock-", "/l Ab?", "different recipes")]
    [InlineData("a/l/1-lock- b/l/2-lock- c/l/3__lock__ d/l/4__lock__", "/l Abc?d", "extra_lock_patterns")]
    [InlineData("a/l/1-__WRIT__ b/l/2__rlock__ c/l/3__rlock__ d/l/4__lock__", "/l Ab?c?d", "extra_lock_patterns")]
    [InlineData("a/l/1__lock__ b/l/2-leader-lock-", "/l Ab?", "Curator also ignores")]
    [InlineData("a/l/1-leader-lock- b/l/2-latch-", "/l Ab?", "the same recipe")]
    [InlineData("a/l/1-lock- b/l/2-__READ__", "/l Ab?", "the same recipe")]
    [InlineData($"a/s/leases/1-lease- b/s/{KazooId}1 c/s-__lock__/2__lock__", "/s Bc, /s A", "the same recipe")]
    public void Mixed_recipes_get_a_warning_with_the_remedy(string entries, string expected, string remedy)
    {
        Enter(entries);
        Assert.Equal(expected, Locks());
        Assert.All(Scan(), found => Assert.Contains(remedy, found.Warning, StringComparison.Ordinal));
    }

    [Fact]
    public void Cycle_is_marked_although_it_leaves_the_selected_path()
    {
        Enter("a/x/lock- b/xy/lock- a/xy/lock- b/x/lock-");
        Assert.Equal("/x A!b!", Locks("/x"));
    }

    [Fact]
    public void Long_queue_is_cut_but_counted()
    {
        Enter("b/l/lock-");
        CreateMany("/l/lock-", 3_000, flags: 3);
        var found = Assert.Single(Run(Inspect().ScanLocks("/"u8.ToArray(), 5, _ensemble.Now)).GetResult());
        Assert.Equal((1, 3_000, _clients[1].SessionId), (found.Holders, found.Waiters, found.Entries[0].Session));
    }

    [Fact]
    public void No_report_names_a_node_below_one_that_the_caller_cannot_list()
    {
        Enter("a/secret/open/lock-");
        A.Create("/secret/open/big", new string('x', 10_000));
        A.Get("/secret/open/big", watch: true);
        A.Ask(OpCode.SetAcl, Frames.SetAcl("/secret", Frames.Acl(Permissions.All, "ip", "10.0.0.1")));

        Assert.Equal(ErrorCode.NoAuth, Inspect().Check("/secret"u8.ToArray()));
        Assert.Equal((string.Empty, "/secret/open A"), (Locks(), Locks("/secret/open")));
        var usage = Run(Inspect().ScanUsage("/"u8.ToArray(), 5, byNodes: false)).Result!;
        Assert.Equal((1, "/zookeeper"), (usage.Hidden, Assert.Single(usage.Subtrees).Path));
        Assert.Equal(["/secret/*", "/secret"], Traffic(TrafficOrder.Load).Paths.Select(p => p.Path));
        var session = Run(Inspect().ScanSessions([A.SessionId], 5)).Result[0];
        Assert.Equal((1, 1, 0), (session.Ephemerals, session.Watches, session.Nodes!.Length + session.Watched!.Length));
        session = Run(Inspect(Credentials.Server).ScanSessions([A.SessionId], 5)).Result[0];
        Assert.Equal(["/secret/open/lock-0000000000", "/secret/open/big"], session.Nodes!.Concat(session.Watched!));
    }

    [Fact]
    public void Usage_of_many_children_takes_steps_and_survives_deletions_between_them()
    {
        A.Create("/many");
        CreateMany("/many/n", 10_000, flags: 2);
        A.Create("/many/n0000009000/big", new string('x', 5_000));
        var scan = Inspect().ScanUsage("/many"u8.ToArray(), 3, byNodes: false);
        var steps = 0;
        for (; scan.Step(); steps++)
        {
            A.Ask(OpCode.Delete, Frames.PathVersion($"/many/n{steps:d10}"));
        }

        Assert.InRange(steps, 5, 10);
        var largest = scan.Result!.Subtrees[0];
        Assert.Equal((2, 5_000, "/many/n0000009000/big"), (largest.Nodes, largest.Bytes, largest.Mostly!.Path));
        Assert.Equal((10_000, 10_002), (scan.Result.Children, scan.Result.Total.Nodes));
    }

    [Fact]
    public void Little_traffic_is_counted_exactly_and_forgotten_after_a_minute()
    {
        A.Create("/a");
        _clients[1].Get("/a", watch: true);
        A.Ask(OpCode.Multi, Frames.Multi((OpCode.SetData, Frames.SetData("/a", "x"))));
        Assert.Equal(_clients[1].SessionId, Assert.Single(Traffic(TrafficOrder.Events).Clients).Client!.Session);

        _ensemble.Advance(55_000);
        var report = Traffic(TrafficOrder.Load);
        Assert.Equal(new TrafficRow(1, 2, 0, 1, "/a"), Assert.Single(report.Paths) with { Bytes = 0 });
        Assert.Equal(2, Assert.Single(report.Clients).EndedSessions);
        _ensemble.Advance(15_000);
        Assert.Empty(Traffic(TrafficOrder.Load).Clients);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void Sample_of_fixed_size_estimates_frequent_operations_and_rare_large_ones(int seed)
    {
        var (sampler, client) = (new TrafficSampler(seed), SessionClients.Of(1, ClientName.None, Credentials.None));
        var added = 0;
        for (var i = 0; i < 1_000_000; i++)
        {
            var bytes = i % 5_000 == 0 ? 1_000_000 : 100;
            if (sampler.Selects(bytes))
            {
                added++;
                sampler.Add(client, i % 2 == 1 ? "/odd"u8 : "/even"u8, bytes);
            }
        }

        var samples = sampler.Read(0);
        Assert.InRange(added, 1, 5_000);
        Assert.InRange(samples.Count, TrafficSampler.Capacity / 2, TrafficSampler.Capacity);
        Assert.InRange(samples.Where(s => s.Path.Length == 4).Sum(s => s.Count), 375_000, 625_000);
        Assert.InRange(samples.Where(s => s.Bytes > 100).Sum(s => s.Count), 150, 250);
    }

    [Fact]
    public void Claims_are_limited_and_printable_and_identities_have_no_hashes()
    {
        var name = new ClientName("a\e\n\u202e\ud800", new string('h', 1_000), -1, string.Empty);
        var who = Credentials.None.Authenticate("digest", "ann, super:password"u8, null)!;
        var record = new ArrayBufferWriter<byte>();
        SessionClients.Of(1, name, who).Encode(record);
        var client = SessionClient.Decode(record.WrittenSpan);
        Assert.Equal(("a???\ufffd", 64), (client.Claimed.Application, client.Claimed.Host!.Length));
        Assert.Equal((name, "digest:ann??super"), (client.Claimed, Assert.Single(client.Identities)));
    }

    [Fact]
    public void Locks_of_one_session_are_those_that_it_holds_or_waits_for()
    {
        Enter("a/own/lock- b/other/lock- b/shared/lock- a/shared/lock- b/third/lock- c/third/lock-");

        var locks = Run(Inspect().ScanLocks("/"u8.ToArray(), 5, _ensemble.Now, A.SessionId)).GetResult();

        Assert.Equal(["/own", "/shared"], locks.Select(found => found.Path).Order());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Scans_of_many_nodes_pause_for_other_requests_and_still_find_the_last_lock()
    {
        CreateMany("/member-", 5_000, flags: 3);
        Enter("a/l/1-lock- b/l/2-lock-");
        TreeScan[] scans = [Inspect().ScanLocks("/"u8.ToArray(), 5, _ensemble.Now), Inspect().ScanProtection(null)];

        Assert.All(scans, scan => Assert.True(scan.Step()));
        Assert.Equal("/l Ab", Locks());
    }

    [Fact]
    public void Lock_with_only_the_barrier_of_a_crashed_holder_is_listed()
    {
        A.Ask(OpCode.CreateContainer, Frames.Create("/l", flags: 4));
        A.Create($"/l/_tx_{KazooId}1-lock-0000000001");

        Assert.Equal(["/l"], Scan().Select(found => found.Path));
    }

    private static T Run<T>(T scan)
        where T : TreeScan => scan.Step() ? Run(scan) : scan;

    private ReplicaInspector Inspect(Credentials? who = null) =>
        _ensemble[1].Core.Queries.Inspect(who ?? Credentials.None)!;

    private TrafficReport Traffic(TrafficOrder order) => Run(Inspect().ScanTraffic(_ensemble.Now)).GetResult(order, 5);

    private void CreateMany(string prefix, int count, int flags) => A.Ask(
        OpCode.Multi,
        Frames.Multi([.. Enumerable.Repeat((OpCode.Create, Frames.Create(prefix, flags: flags)), count)]));

    private void Enter(string entries)
    {
        foreach (var entry in entries.Split(' '))
        {
            foreach (var end in Enumerable.Range(2, entry.Length - 2).Where(i => entry[i] == '/'))
            {
                A.Ask(OpCode.Create, Frames.Create(entry[1..end]));
            }

            _clients[entry[0] - 'a'].Create(entry[1..], flags: char.IsDigit(entry[^1]) ? 1 : 3);
        }
    }

    private LockReport[] Scan(string path = "/") =>
        Run(Inspect().ScanLocks(Encoding.UTF8.GetBytes(path), 5, _ensemble.Now)).GetResult();

    private string Locks(string path = "/")
    {
        return string.Join(", ", Scan(path).Select(l => $"{l.Path} {string.Concat(l.Entries.Select(Letter))}"));

        string Letter(LockEntry entry) =>
            (entry.Holds ? "ABCD" : "abcd")[Array.FindIndex(_clients, c => c.SessionId == entry.Session)]
            + (entry.InCycle ? "!" : entry.MayHold ? "?" : string.Empty);
    }
}
