using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Migration;

/// <summary>
/// Finds the settings of ZooKeeper that clients may rely on and a new server lacks. ZooKeeper does not show most of its
/// settings, so this class sends requests that fail in any case, and examines the errors.
/// </summary>
internal sealed class SourceSettings(MigrationSource source)
{
    /// <summary>The settings of a new server that does not report them.</summary>
    private const string Defaults = "jute.maxbuffer=1048575\nmaxClientCnxns=60\n4lw.commands.whitelist=srvr";

    /// <summary>The largest <c>jute.maxbuffer</c> that a new server can have.</summary>
    private const int MaxFrame = 33_488_896;

    /// <summary>The words that monitoring uses, and that cost a server little.</summary>
    private static readonly string[] _words = ["ruok", "isro", "stat", "mntr", "conf", "cons", "envi", "wchs"];

    /// <summary>Reads the settings of a new server; null if it does not report them.</summary>
    internal static async Task<IReadOnlyDictionary<string, string>?> ReadOursAsync(
        ServerEndpoint server, ClientCredentials? credentials, CancellationToken token)
    {
        try
        {
            await using var connection = await ZooKeeperConnection.OpenAsync([server], credentials, true, token);
            var (error, body) = await connection.AskAsync(
                OpCode.GetData, w => new PathWatchRequest(Utf8(SettingsNode.Path), watch: false).Write(w), token);
            return error == ErrorCode.Ok ? SettingsNode.Parse(new JuteReader(body.Span).ReadBuffer()) : null;
        }
        catch (IOException)
        {
            return null;
        }
    }

    /// <summary>Adds a warning for each difference.</summary>
    /// <param name="reported">The settings of the new servers that report them.</param>
    /// <param name="report">The report.</param>
    /// <param name="token">Cancels the comparison.</param>
    internal async Task CompareAsync(
        IReadOnlyList<IReadOnlyDictionary<string, string>> reported, CheckReport report, CancellationToken token)
    {
        var ours = reported.Count > 0 ? reported : [SettingsNode.Parse(Utf8(Defaults))];
        if (reported.Count == 0)
        {
            report.Note("no new server reports its settings, so ZooKeeper's are compared with the defaults");
        }

        var unknown = new List<string>();
        await CompareRequestsAsync(ours, report, unknown, token);
        await CompareWordsAsync(ours, report, unknown, token);
        foreach (var key in new[] { "readonlymode.enabled", "enforceQuota" })
        {
            if (ours.Any(o => o.GetValueOrDefault(key) != "true"))
            {
                unknown.Add(key);
            }
        }

        unknown.Add("authProvider");
        unknown.Add("superUser");
        report.Note($"ZooKeeper does not show these settings, so read its files: {string.Join(", ", unknown)}");
    }

    private static byte[] Utf8(string text) => Encoding.UTF8.GetBytes(text);

    private static int? NumberOf(IReadOnlyDictionary<string, string> settings, string key) =>
        int.TryParse(settings.GetValueOrDefault(key), CultureInfo.InvariantCulture, out var number) ? number : null;

    /// <summary>Whether a client without credentials may do what the ACL of the server list forbids.</summary>
    private static async Task<bool?> SkipsAclsAsync(ZooKeeperConnection anonymous, CancellationToken token)
    {
        var path = Utf8(ZooKeeperMembers.Path);
        var reader = new ZooKeeperTreeReader(anonymous, withData: false);
        var node = (await reader.ReadAsync([ZooKeeperMembers.Path], token))[0];
        if (node.Error != ErrorCode.Ok)
        {
            return node.Error == ErrorCode.NoAuth ? false : null;
        }

        // Both requests name a version that the node does not have, so they change nothing.
        const int Version = MigrationSource.ImpossibleVersion;
        if (Forbids(Permissions.Write))
        {
            var (error, _) = await anonymous.AskAsync(
                OpCode.SetData, w => new SetDataRequest(path, default, dataIsNull: false, Version).Write(w), token);
            return error == ErrorCode.BadVersion;
        }

        if (Forbids(Permissions.Admin))
        {
            var (error, _) = await anonymous.AskAsync(
                OpCode.SetAcl,
                w => new SetAclRequest(path, AclJuteConverter.ToVector(AclList.ReadOnly), Version).Write(w),
                token);
            return error == ErrorCode.BadVersion;
        }

        return null;

        bool Forbids(Permissions permission) =>
            !node.Acl.Any(e => e.Scheme is "world" or "ip" && e.Permissions.HasFlag(permission));
    }

    private async Task CompareRequestsAsync(
        IReadOnlyList<IReadOnlyDictionary<string, string>> ours,
        CheckReport report,
        List<string> unknown,
        CancellationToken token)
    {
        var skipsAcls = await ProbeAsync(null, c => SkipsAclsAsync(c, token), token);
        if (skipsAcls != false && ours.Any(o => o.GetValueOrDefault("skipACL") != "true"))
        {
            if (skipsAcls is null)
            {
                unknown.Add("skipACL");
            }
            else
            {
                report.Warning("ZooKeeper runs with skipACL, so its clients may use nodes whose ACLs exclude them, and "
                    + "would get NoAuth: set skipACL=yes on the new servers, or correct the ACLs");
            }
        }

        var schemes = ours.Select(o => o.GetValueOrDefault("enforce.auth.schemes")).FirstOrDefault(s => s?.Length > 0);
        if (schemes is not null && await ProbeAsync(null, c => AnswersAsync(c, 0, token), token) == true)
        {
            report.Warning($"ZooKeeper serves clients without credentials, and the new servers require {schemes}: give "
                + "all clients credentials, or remove enforce.auth.schemes and sessionRequireClientSASLAuth");
        }

        if (ours.Any(o => o.GetValueOrDefault("extendedTypesEnabled") == "false")
            && await ProbeAsync(source.Credentials, c => HasTtlNodesAsync(c, token), token) == true)
        {
            report.Warning("ZooKeeper allows TTL nodes: set extendedTypesEnabled=true on the new servers");
        }

        if (ours.Any(o => o.GetValueOrDefault("sasl") != "true")
            && await ProbeAsync(null, c => OffersSaslAsync(c, token), token) == true)
        {
            report.Warning("ZooKeeper authenticates clients by SASL: set sasl.jaasFile on the new servers to its file");
        }

        if (ours.Min(o => NumberOf(o, "jute.maxbuffer")) is < MaxFrame and var frame
            && await ProbeAsync(source.Credentials, c => AnswersAsync(c, frame + 1, token), token) == true)
        {
            report.Warning($"ZooKeeper accepts requests of more than {frame} bytes, and the new servers do not: set "
                + "jute.maxbuffer to the value that ZooKeeper has");
        }

        var shortest = 0;
        await ProbeAsync(source.Credentials, c => Task.FromResult<bool?>((shortest = c.Timeout) > 0), token);
        if (shortest > 0 && ours.Max(o => NumberOf(o, "minSessionTimeout")) is { } own && own > shortest)
        {
            report.Warning($"the new servers lengthen session timeouts to {own} ms, so locks of failed clients last "
                + $"longer: if clients use shorter timeouts, set minSessionTimeout={shortest} as in ZooKeeper");
        }
    }

    private async Task CompareWordsAsync(
        IReadOnlyList<IReadOnlyDictionary<string, string>> ours,
        CheckReport report,
        List<string> unknown,
        CancellationToken token)
    {
        var answers = new Dictionary<string, string>(StringComparer.Ordinal);
        foreach (var server in source.Servers.TakeWhile(_ => answers.Count == 0))
        {
            try
            {
                foreach (var word in _words)
                {
                    answers[word] = await ZooKeeperConnection.AskWordAsync(server, word, token);
                }
            }
            catch (IOException)
            {
                // The next server may answer.
                continue;
            }
        }

        var missing = answers
            .Where(a => a.Value.Length > 0 && !a.Value.Contains("not in the whitelist", StringComparison.Ordinal))
            .Select(a => a.Key)
            .Where(word => ours.Any(o => !Allows(o, word)))
            .ToList();
        if (missing.Count > 0)
        {
            report.Warning($"ZooKeeper answers the commands {string.Join(", ", missing)}, which monitoring may use: "
                + "add them to 4lw.commands.whitelist on the new servers");
        }

        var conf = SettingsNode.Parse(Utf8(answers.GetValueOrDefault("conf", string.Empty)));
        if (NumberOf(conf, "maxClientCnxns") is not { } connections)
        {
            unknown.AddRange("maxClientCnxns", "secureClientPort");
            return;
        }

        if (ours.Select(o => NumberOf(o, "maxClientCnxns")).Where(n => n > 0).Min() is { } limit
            && (connections <= 0 || connections > limit))
        {
            report.Warning($"the new servers accept only {limit} connections from one address: set "
                + $"maxClientCnxns={Math.Max(0, connections)} as in ZooKeeper");
        }

        if (NumberOf(conf, "secureClientPort") > 0 && ours.Any(o => NumberOf(o, "secureClientPort") is not > 0))
        {
            report.Warning("ZooKeeper accepts clients with TLS: set secureClientPort on the new servers");
        }

        static bool Allows(IReadOnlyDictionary<string, string> settings, string word) =>
            settings.GetValueOrDefault("4lw.commands.whitelist", string.Empty)
                .Split(',')
                .Any(w => w == "*" || w == word);
    }

    /// <summary>Runs a probe in a session of its own, because ZooKeeper may close the connection.</summary>
    /// <returns>Null if the connection failed.</returns>
    private async Task<bool?> ProbeAsync(
        ClientCredentials? credentials, Func<ZooKeeperConnection, Task<bool?>> probe, CancellationToken token)
    {
        try
        {
            // ZooKeeper grants its shortest timeout, so a session without a connection ends soon.
            await using var connection = await ZooKeeperConnection.OpenAsync(
                source.Servers, credentials, isReadOnly: false, token, timeout: 1);
            return await probe(connection);
        }
        catch (IOException)
        {
            return null;
        }
    }

    /// <summary>Whether a read is answered. It is padded to a size in bytes; ZooKeeper ignores the padding.</summary>
    private static async Task<bool?> AnswersAsync(ZooKeeperConnection connection, int size, CancellationToken token)
    {
        const int Unpadded = RequestHeader.Size + 6;
        var (error, _) = await connection.AskAsync(
            OpCode.Exists,
            w =>
            {
                new PathWatchRequest("/"u8, watch: false).Write(w);
                w.WriteRaw(new byte[Math.Max(0, size - Unpadded)]);
            },
            token);
        return error is ErrorCode.Ok or ErrorCode.NoAuth;
    }

    /// <summary>Creates a TTL node below a missing parent.</summary>
    private static async Task<bool?> HasTtlNodesAsync(ZooKeeperConnection connection, CancellationToken token)
    {
        var path = Utf8($"/zookeeper/{Guid.NewGuid():N}/missing");
        var (error, _) = await connection.AskAsync(
            OpCode.CreateTtl,
            w => new CreateRequest(
                path, default, false, AclJuteConverter.ToVector(AclList.Open), (int)CreateMode.PersistentTtl, ttl: 1)
                .Write(w, OpCode.CreateTtl),
            token);
        return error == ErrorCode.NoNode;
    }

    /// <summary>Whether the server answers an empty token with a challenge.</summary>
    private static async Task<bool?> OffersSaslAsync(ZooKeeperConnection connection, CancellationToken token)
    {
        var (error, body) = await connection.AskAsync(OpCode.Sasl, w => w.WriteBuffer([]), token);
        return error == ErrorCode.Ok && body.Length > sizeof(int);
    }
}
