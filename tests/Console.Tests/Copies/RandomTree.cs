using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Tests.Copies;

/// <summary>A tree with all kinds of nodes and ACLs, extreme sizes and counters, and exceeded quotas.</summary>
/// <param name="seed">Determines the tree.</param>
/// <param name="maxFrame">The servers' <c>jute.maxbuffer</c>.</param>
internal sealed class RandomTree(int seed, int maxFrame)
{
    /// <summary>The parent of all random nodes.</summary>
    internal const string Top = "/random";

    /// <summary>The last transaction of the tree.</summary>
    internal static readonly Zxid Last = Zxid.Of(new Epoch(77), 1_000);

    /// <summary>The bytes of a setData or setACL request besides the path and the data or the entries.</summary>
    private const int Fields = 20;

    private static readonly int[] _counters = [3, 10, 1_000_001, 1 << 30, 2_000_000_000, int.MinValue + 50, -5_000];
    private static readonly string[] _names = ["n", "größe ", "a.b", "\"q\\", "zookeeper_stats"];
    private static readonly AclList[] _acls =
    [
        AclList.Open,
        AclList.ReadOnly,
        new([new(Permissions.All, "digest", "ann:V55/p2T0OpjQ+low3NVAH4aLvm0="), AclList.ReadOnly[0]]),
        new([new(Permissions.Read | Permissions.Write, "ip", "10.0.0.0/8"), new(Permissions.All, "sasl", "kafka")]),
        new([new(Permissions.None, "x509", "CN=a"), new((Permissions)(-1), "world", "anyone")]),
        new([new(Permissions.All, "world", "anyone"), new(Permissions.Read, "digest", "masked:x")]),
        new([new(Permissions.All, "custom", "of a plug-in")]),
    ];

    private readonly Random _random = new(seed);
    private readonly TreeBuilder _builder = new();

    internal DataTree Build()
    {
        Add("/", [], AclList.Open, 6);
        Add("/zookeeper", [], AclList.Open, 0);
        Add("/zookeeper/quota", [], _acls[2], 0);
        foreach (var quota in (string[])["/zookeeper/quota/zzz", "/zookeeper/quota" + Top])
        {
            var limits = new QuotaLimits(1, 1, CountHard: 1, BytesHard: 1).ToString();
            Add(quota, [], AclList.Open, 2);
            Add(quota + "/zookeeper_limits", Encoding.ASCII.GetBytes(limits), AclList.Open, 0);
            Add(quota + "/zookeeper_stats", [], AclList.Open, 0);
        }

        _builder.AddSystemNodes();
        Add("/zzz", [1, 2, 3], AclList.Open, 9);
        Add("/zzz/over", [4], AclList.Open, 0);
        Add("/keeper", "of a user"u8.ToArray(), AclList.Open, 1);
        Add("/keeper/api_version", [], AclList.Open, 0);

        // Every ACL and counter occurs at least once.
        Add(Top, null, AclList.Open, 100);
        for (var i = 0; i < _acls.Length; i++)
        {
            AddSubtree($"{Top}/{i}", _acls[i], _counters[i], depth: 2);
        }

        Add($"{Top}/full", Bytes(maxFrame - Fields - $"{Top}/full".Length), _acls[2], 0, NodeKind.Ttl);
        Add($"{Top}/guarded", Bytes(maxFrame / 2), LargestAcl($"{Top}/guarded"), 0);
        Add($"{Top}/{new string('p', maxFrame / 3)}", Bytes(maxFrame / 2), AclList.Open, 7);

        // Servers have appended a number to this path, and replaced "auth" in this ACL.
        Add($"{Top}/{new string('q', maxFrame - 32 - Top.Length - 1)}", [], Pick(_acls), Pick(_counters));
        Add($"{Top}/expanded", Bytes(maxFrame / 2), ExpandedAcl(), 0);

        // No child shows that this counter has overflowed.
        Add($"{Top}/consumed", [], AclList.Open, int.MinValue + 1 + _random.Next(1_000));
        return _builder.Complete(Last);
    }

    private void AddSubtree(string path, AclList acl, int counter, int depth)
    {
        var data = _random.Next(6) switch
        {
            0 => null,
            1 => [],
            2 => Bytes(maxFrame - Fields - Encoding.UTF8.GetByteCount(path) - _random.Next(80)),
            _ => Bytes(_random.Next(300)),
        };
        Add(path, data, acl, counter, Pick([NodeKind.Persistent, NodeKind.Container, NodeKind.Ttl]));
        if (counter != 0)
        {
            var number = (counter - 1).ToString(counter < 0 ? "D9" : "D10", CultureInfo.InvariantCulture);
            Add($"{path}/job-{number}", [], AclList.Open, 0);
        }

        foreach (var name in counter == 0 || depth == 0 ? [] : _names.OrderBy(_ => _random.Next()).Take(2).ToList())
        {
            AddSubtree($"{path}/{name}", Pick(_acls), _random.Next(3) == 0 ? 0 : Pick(_counters), depth - 1);
        }
    }

    /// <summary>Returns an ACL that fills a setACL request.</summary>
    private AclList LargestAcl(string path)
    {
        const int FieldsOfEntry = 18;
        var id = "u:" + new string('h', maxFrame - Fields - path.Length - FieldsOfEntry - 2);
        return new AclList([new AclEntry(Permissions.All, "digest", id)]);
    }

    /// <summary>Returns an ACL that is longer than any request.</summary>
    private AclList ExpandedAcl() => new(
    [
        .. Enumerable.Range(0, (maxFrame / 1_000) + 2)
            .Select(n => new AclEntry((Permissions)(n + 1), "digest", new string('u', 1_000) + ":hash")),
    ]);

    private void Add(string path, byte[]? data, AclList acl, int counter, NodeKind kind = NodeKind.Persistent)
    {
        var (zxid, time) = (Last.Value - _random.Next(900), DateTimeOffset.UtcNow.ToUnixTimeMilliseconds());
        var stat = new PersistedStat(zxid, zxid, zxid, time, time, Pick([0, 7, int.MinValue]), counter, Pick([0, 3]));

        // These nodes exist before a restore, or are too large for one request. So a restore has to change them.
        var isChanged = path == Top || path.Length + data?.Length + acl.Encoded.Length > 2_000_000;
        stat = isChanged ? stat with { Version = 7, AVersion = 3 } : stat;
        var ttl = kind == NodeKind.Ttl ? Pick([86_400_000, (1L << 40) - 1]) : 0;
        _builder.Add(Encoding.UTF8.GetBytes(path), data, acl, kind, ttl, stat);
    }

    private T Pick<T>(T[] choices) => choices[_random.Next(choices.Length)];

    private byte[] Bytes(int length)
    {
        var bytes = new byte[length];
        _random.NextBytes(bytes);
        return bytes;
    }
}
