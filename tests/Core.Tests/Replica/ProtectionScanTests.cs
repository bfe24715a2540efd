using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the scans for unprotected nodes and for the records of programs' transactions.</summary>
public sealed class ProtectionScanTests
{
    private const string Records = "/grainkeeper/transactions";

    private static readonly Dictionary<string, AclEntry> Entries = new()
    {
        ["open"] = new(Permissions.All, "world", "anyone"),
        ["read"] = new(Permissions.Read, "world", "anyone"),
        ["net"] = new(Permissions.Delete, "ip", "0.0.0.0/0"),
        ["netread"] = new(Permissions.Read, "ip", "::/0"),
        ["subnet"] = new(Permissions.Delete, "ip", "10.0.0.0/10"),
        ["name"] = new(Permissions.Delete, "sasl", "a/0"),
        ["admin"] = new(Permissions.All, "x509", "admin"),
        ["namesake"] = new(Permissions.All, "sasl", "admin"),
        ["ann"] = new(Permissions.All, "digest", "ann:hash"),
        ["bob"] = new(Permissions.All, "sasl", "bob"),
        ["app"] = new(Permissions.All, "x509", "app"),
        ["appread"] = new(Permissions.Read, "x509", "app"),
    };

    private readonly ReplicaState _state = new();

    /// <summary>
    /// A node is written as its path and the names of its ACL's entries. The root is the administrator's.
    /// </summary>
    [Theory]
    [InlineData("/a open; /a/b open; /a/b/c open,ann", "open /a; unlimited /a")]
    [InlineData("/a admin; /a/b open", "open /a/b; unlimited /a/b")]
    [InlineData("/a net; /b subnet; /c name; /d netread", "open /a")]
    [InlineData("/a admin; /a/b read; /a/b/c read,admin; /a/d netread; /a/e appread", "exposed /a/b, /a/d")]
    [InlineData("/a ann; /a/b bob; /c namesake; /d app", "unlimited /a, /c, /d")]
    [InlineData("/a ann,app; /a/b ann,app,read; /a/c bob,app", "exposed /a/b; shared /a/c; unlimited /a")]
    [InlineData("/a ann,admin; /a/b bob,admin; /a/c ann,app; /a/d bob,appread; /a/e bob,ann,app", "unlimited /a")]
    [InlineData("/zookeeper/a open; /zookeeper/b admin; /zookeeper/b/c read", "system /zookeeper/a")]
    public void Scan_names_the_top_of_each_unprotected_subtree(string nodes, string expected)
    {
        Protect("/", "/zookeeper", "/zookeeper/quota");
        Array.ForEach(nodes.Split("; "), node => Create(node.Split(' ')[0], node.Split(' ')[1]));

        Assert.Equal(expected, ScanProtection(Credentials.Server));
    }

    [Theory]
    [InlineData("count=-1,countHardLimit=100,byteHardLimit=100", "")]
    [InlineData("count=-1,countHardLimit=100", "unlimited /a/b")]
    [InlineData("count=-1,byteHardLimit=100", "unlimited /a/b")]
    [InlineData("count=-1,countHardLimit=2,byteHardLimit=100", "full /a")]
    public void Writable_subtree_needs_hard_limits_of_nodes_and_bytes(string limits, string expected)
    {
        Protect("/", "/zookeeper", "/zookeeper/quota");
        Create("/a", "admin");
        Create("/a/b", "ann");
        Create("/zookeeper/quota/a", "admin");
        Create("/zookeeper/quota/a/zookeeper_limits", "admin", limits);
        Create("/zookeeper/quota/a/zookeeper_stats", "admin", "count=2,bytes=0");

        Assert.Equal(expected, ScanProtection(Credentials.Server));
    }

    [Fact]
    public void Limits_of_a_subtree_and_of_its_parent_add_up()
    {
        Protect("/", "/zookeeper", "/zookeeper/quota");
        foreach (var (path, limit) in new[] { ("/a", "count"), ("/a/b", "byte"), ("/a/b/c", "count") })
        {
            Create(path, path == "/a/b/c" ? "ann" : "admin");
            Create($"/zookeeper/quota{path}", "admin");
            Create($"/zookeeper/quota{path}/zookeeper_limits", "admin", $"{limit}HardLimit=100");
            Create($"/zookeeper/quota{path}/zookeeper_stats", "admin", "count=1,bytes=0");
        }

        Assert.Equal("", ScanProtection(Credentials.Server));
    }

    [Fact]
    public void Scan_of_many_nodes_takes_steps_and_names_ten_that_the_caller_may_see()
    {
        Create("/hidden", "admin");
        Enumerable.Range(0, 2_000).ToList().ForEach(i => Create($"/hidden/{i}"));
        Apply(TestTransactions.Delete("/hidden/0"));

        Assert.True(new ProtectionScan(_state, Credentials.None, "admin").Step());
        Assert.Equal(
            "open / and 1999 more; system /zookeeper; unlimited 1999 that ACLs hide", ScanProtection(Credentials.None));
        Assert.StartsWith(
            $"open /, {string.Join(", ", Enumerable.Range(1, 9).Select(i => $"/hidden/{i}"))} and 1990 more",
            ScanProtection(Credentials.Server),
            StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("/", null, 9, true, "[] [/a] [/a/b] [/ab] [/closed] [/secret/c]", 1)]
    [InlineData("/", null, 2, true, "[] [/a]", 5)]
    [InlineData("/", null, 9, false, "[] [/a] [/a/b] [/ab]", 3)]
    [InlineData("/a", null, 9, false, "[/a] [/a/b]", 0)]
    [InlineData("/secret/c", null, 9, false, "[/secret/c]", 0)]
    [InlineData("/", 2, 9, false, "[/a/b]", 0)]
    public void Chroots_with_records_are_listed_as_far_as_the_caller_may_see_them(
        string top, int? record, int limit, bool isSuper, string expected, int omitted)
    {
        CreateChroots();
        var caller = isSuper ? Credentials.Server : Credentials.None;

        var scan =
            Run(new ChrootScan(_state, caller, Encoding.UTF8.GetBytes(top), record is { } n ? Id(n) : null, limit));

        Assert.Equal(
            (expected, omitted), (string.Join(' ', scan.Result.Select(chroot => $"[{chroot}]")), scan.Omitted));
    }

    [Fact]
    public void Records_of_hidden_chroots_are_only_noted()
    {
        CreateChroots();

        Assert.Equal(("0 data, /a 1 data, /a/b 2 data, /ab 3 data", true), ScanRecords(Credentials.None));
    }

    [Fact]
    public void Record_shows_its_data_and_its_owner_only_to_a_caller_that_may_read_it()
    {
        CreateChroot("");
        Create($"{Records}/{Id(1)}", "open", "data");
        Create($"{Records}/{Id(1)}/owner");
        Create($"{Records}/{Id(2)}", "ann", "secret");
        Create($"{Records}/{Id(3)}", "open", new string('x', (64 * 1024) + 1));
        Create($"{Records}/{new string('x', 36)}");
        Create($"{Records}/other");
        CreateChroot("/empty", "ann");

        Assert.Equal(("1 data owned, 2, 3", false), ScanRecords(Credentials.None));
    }

    [Theory]
    [InlineData("open", "open", "open", RecordScan.Retention - 1, "1 data removed")]
    [InlineData("open", "open", "open", RecordScan.Retention, "")]
    [InlineData("ann", "open", "open", 0, "")]
    [InlineData("open", "ann", "open", 0, "")]
    [InlineData("open", "open", "ann", 0, "")]
    [InlineData("open", "open", null, 0, "")]
    public void Deleted_record_needs_the_permissions_of_then_and_now(
        string record, string parentThen, string? parentNow, long age, string expected)
    {
        CreateChroot("", parentThen);
        Create($"{Records}/other");
        Create($"{Records}/{Id(1)}", record, "data");
        Apply(TestTransactions.Delete($"{Records}/other"));
        Apply(TestTransactions.Delete($"{Records}/{Id(1)}"));
        if (parentNow is null)
        {
            Apply(TestTransactions.Delete(Records));
            Create(Records);
        }
        else
        {
            Apply(TestTransactions.SetAcl(Records, Acl(parentNow), 1));
        }

        Assert.Equal((expected, false), ScanRecords(Credentials.None, 1_000 + age));
    }

    [Fact]
    public void Memory_of_deleted_records_is_limited()
    {
        CreateChroot("");
        foreach (var number in Enumerable.Range(1, 6))
        {
            Create($"{Records}/{Id(number)}", "open", new string('x', number == 6 ? 66_000 : 60_000));
            Apply(TestTransactions.Delete($"{Records}/{Id(number)}"));
        }

        var (found, steps) = (new List<string>(), 0);
        for (var scan = new RecordScan(_state, Credentials.None, default, 1_000, r => found.Add(r.Id)); scan.Step();)
        {
            steps++;
        }

        Assert.Equal([Id(2), Id(3), Id(4), Id(5)], found);
        Assert.Equal(4, steps);
    }

    [Theory]
    [InlineData("nothing", 2_001)]
    [InlineData("delete", 2_000)]
    [InlineData("protect", 0)]
    public void Scan_of_many_records_notices_changes_between_its_steps(string change, int count)
    {
        CreateChroot("");
        Enumerable.Range(0, 2_001).ToList().ForEach(i => Create($"{Records}/{Id(i)}"));
        var found = new List<StoredRecord>();
        var scan = new RecordScan(_state, Credentials.None, new Lineage(new Epoch(2), default, 0), 1_000, found.Add);
        Assert.True(scan.Step() && found.Count == 0);

        Apply(change == "delete" ? TestTransactions.Delete($"{Records}/{Id(0)}")
            : TestTransactions.SetAcl(Records, Acl(change == "protect" ? "ann" : "open"), 1));
        Run(scan);

        Assert.Equal(count, found.Count(record => record is { Removed: null, MayLackDecision: true }));
    }

    private static string Id(int number) => $"00000000-0000-0000-0000-{number:d12}";

    private static AclList Acl(string names) => new(names.Split(',').Select(name => Entries[name]));

    private static T Run<T>(T scan)
        where T : TreeScan
    {
        for (var steps = 0; scan.Step(); steps++)
        {
            Assert.True(steps < 100, "the scan takes too many steps");
        }

        return scan;
    }

    private void Apply(byte[] payload) =>
        _state.Replay(new Txn(Zxid.Of(new Epoch(1), _state.LastApplied.Counter + 1), TxnKind.Application, payload));

    private void Create(string path, string acl = "open", string data = "") =>
        Apply(TestTransactions.Create(_state.Tree, path, Encoding.UTF8.GetBytes(data), acl: Acl(acl)));

    private void Protect(params string[] paths) =>
        Array.ForEach(paths, path => Apply(TestTransactions.SetAcl(path, Acl("admin,read"), 1)));

    private void CreateChroot(string chroot, string acl = "open")
    {
        string[] paths = chroot == "" ? ["/grainkeeper"] : [chroot, $"{chroot}/grainkeeper"];
        Array.ForEach(paths, path => Create(path));
        Create(chroot + Records, acl);
    }

    private void CreateChroots()
    {
        Create("/secret", "ann");
        string[] chroots = ["", "/a", "/a/b", "/ab", "/closed", "/secret/c", "/" + new string('x', 4_096)];
        foreach (var (number, chroot) in chroots.Index())
        {
            CreateChroot(chroot, chroot == "/closed" ? "ann" : "open");
            Create($"{chroot}{Records}/{Id(number)}", "open", "data");
        }

        CreateChroot("/empty");
    }

    private string ScanProtection(Credentials caller)
    {
        var scan = Run(new ProtectionScan(_state, caller, "admin"));
        (string Name, FoundNodes Nodes)[] findings =
        [
            ("open", scan.Open), ("system", scan.OpenSystem), ("exposed", scan.Exposed),
            ("shared", scan.WithSharedCertificate), ("unlimited", scan.Unlimited), ("full", scan.NearlyFull),
        ];
        return string.Join("; ", findings.Where(f => f.Nodes.Count > 0).Select(f => $"{f.Name} {f.Nodes}"));
    }

    private (string Records, bool HasHidden) ScanRecords(Credentials caller, long wall = 1_000)
    {
        var found = new List<StoredRecord>();
        var scan = Run(new RecordScan(_state, caller, default, wall, found.Add));
        var texts = found.OrderBy(r => r.Id, StringComparer.Ordinal).Select(r =>
            $"{r.Chroot} {r.Id[^1]} {Encoding.UTF8.GetString(r.Data.Span)}{(r.HasOwner ? " owned" : "")}"
            + (r.Removed is null ? "" : " removed"));
        return (string.Join(", ", texts.Select(text => text.Trim())), scan.HasHidden);
    }
}
