using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Differential.Tests.Wire;

namespace GrainKeeper.Differential.Tests.Workload;

/// <summary>Random ACLs, valid and invalid.</summary>
internal sealed class Acls(Random random)
{
    private static readonly (string? Scheme, string? Id)[] Ids =
    [
        ("world", "anyone"), ("world", "anyone"), ("world", "anyone"), ("auth", ""), ("auth", "ignored"),
        ("digest", DigestOf("u1", "p1")), ("digest", DigestOf("u2", "p2")), ("digest", "u3:anything"),
        ("ip", "127.0.0.1"), ("ip", "127.0.0.0/8"), ("ip", "10.0.0.0/8"), ("ip", "127.0.0.1/32"), ("ip", "0.0.0.0/0"),
        ("sasl", "bob"), ("sasl", "bob@REALM"), ("sasl", "bob/host@REALM"), ("sasl", "a/b/c"), ("sasl", ""),
    ];

    private static readonly (string? Scheme, string? Id)[] BadIds =
    [
        ("world", "someone"), ("world", ""), ("digest", "nocolon"), ("digest", "a:b:c"), ("digest", ":"), ("digest", ""), ("digest", ":x"), ("digest", "x:"),
        ("ip", ""), ("ip", "localhost"), ("ip", "1.2.3"), ("ip", "1.2.3.4/33"), ("ip", "1.2.3.4/-1"), ("ip", "1.2.3.4/"), ("ip", "1.2.3.256"), ("ip", "1.2.3.4/8/8"),
        ("sasl", "a@b@c"), ("sasl", "a/b/c@d"), ("sasl", "a@b/c"), ("nonsense", "x"), ("", ""), ("super", ""), ("super", "x"), ("World", "anyone"),
    ];

    private readonly HashSet<string> _restricted = [];

    public static string DigestOf(string user, string password) =>
        user + ":" + Convert.ToBase64String(SHA1.HashData(Encoding.UTF8.GetBytes(user + ":" + password)));

    /// <summary>Whether a node may ever have had an ACL that does not let all clients read it.</summary>
    public bool MayHaveRestricted(string path) => _restricted.Contains(path) || char.IsAsciiDigit(path[^1]);

    /// <summary>Adds the ACL of a node to a record.</summary>
    /// <returns>A readable description.</returns>
    public string Write(IndependentJuteWriter record, string path)
    {
        var dice = random.Next(100);
        switch (dice)
        {
            case < 70:
                return Write(record, [(31, "world", "anyone")]);
            case < 72:
                record.Int(random.Next(2) - 1);
                return "acl=none";
        }

        if (dice == 72)
        {
            return Write(record, [(31, null, "x")]);
        }

        var entries = new List<(int, string?, string?)>();
        for (var count = random.Next(1, 4); count > 0; count--)
        {
            var (scheme, id) = random.Next(8) == 0 ? BadIds[random.Next(BadIds.Length)] : Ids[random.Next(Ids.Length)];
            entries.Add((random.Next(3) == 0 ? random.Next(-1, 66) : 31, scheme, id));
        }

        if (random.Next(4) == 0)
        {
            entries.Add(entries[0]);
        }

        if (!entries.Exists(e => e is (var permissions, "world", "anyone") && (permissions & 1) != 0))
        {
            _restricted.Add(path);
        }

        return Write(record, entries);
    }

    private static string Write(IndependentJuteWriter record, List<(int Permissions, string? Scheme, string? Id)> entries)
    {
        record.Int(entries.Count);
        foreach (var (permissions, scheme, id) in entries)
        {
            record.Int(permissions).Text(scheme).Text(id);
        }

        return "acl=" + string.Join(',', entries.Select(e => $"{e.Permissions}:{e.Scheme ?? "null"}:{e.Id}"));
    }
}
