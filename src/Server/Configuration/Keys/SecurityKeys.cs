using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Platform.Native;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of the ensemble's secret, and of the administrator.</summary>
internal static class SecurityKeys
{
    public static readonly TextKey SecretFile = new(
        "secretFile", "16–4,096 bytes",
        "file with the secret for authentication between servers and for session passwords. "
        + "A final line break is ignored. Mode 600. Ensemble-wide")
    {
        Default = "from `clusterId`, with a warning",
        Form = ValueSyntax.Path,
    };

    public static readonly TextKey Secret = new("secret", "16–4,096 bytes", "the secret itself, without a file") { Form = ValueSyntax.Secret };

    private static readonly BooleanKey SkipAcl = new(
        "skipACL", false, "`yes` disables ACL checks; `true` only causes a warning, as in ZooKeeper") { Range = "yes, no", Default = "no" };

    private static readonly TextKey SuperDigest = new(
        "DigestAuthenticationProvider.superDigest", "`user:base64(sha1(user:password))`", "identity that bypasses all ACLs",
        (c, text) => c with { Replica = c.Replica with { SuperDigest = text } })
    {
        Form = ValueSyntax.Secret,
        Demand = (
            IsDigest, "is not of the form user:base64(sha1(user:password))", "create it with: gk digest USER, or remove the line"),
    };

    private static readonly BooleanKey ExistsRequiresRead = KeyFactories.Replica.Switch(
        "existsRequiresRead",
        o => o.ExistsRequiresRead,
        "`exists` needs the READ permission, as in ZooKeeper 3.9.2",
        (o, on) => o with { ExistsRequiresRead = on });

    private static readonly BooleanKey OrleansClients = new(
        "gateway.orleansClients", true, "`false`: the gateway port closes the connections of Orleans clients")
    {
        Default = "true unless clients must authenticate",
    };

    private static readonly BooleanKey RequireSecret = new(
        "siloPort.requireSecret",
        true,
        "Orleans' connections must [prove the secret](security.md#ports)",
        (c, on) => c with { RequireSecret = on });

    public static readonly KeyTable Table = new(
        "Security",
        [SecretFile, Secret, RequireSecret, SkipAcl, ExistsRequiresRead, SuperDigest, OrleansClients],
        Read);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        var secret = EnsembleSecret.Read(values, configuration);
        return configuration with
        {
            Clients = configuration.Clients with
            {
                OrleansClients = values.Has(OrleansClients) ? OrleansClients.Read(values) : null,
            },
            Secret = secret,
            Election = configuration.Election with { Secret = secret },
            Replica = configuration.Replica with { Secret = secret, SkipAcl = SkipsAcls(values) },
        };
    }

    // ZooKeeper accepts only the value "yes". A file from ZooKeeper with another value, such as "true", must not disable ACLs here.
    private static bool SkipsAcls(ValueReader values)
    {
        var skips = values.Text(SkipAcl) == "yes";
        if (SkipAcl.Read(values) && !skips)
        {
            values.Warn(SkipAcl, "has no effect, because ZooKeeper accepts only 'yes': ACLs are enforced", "remove the line, or write skipACL=yes to disable all ACL checks");
        }

        if (skips)
        {
            values.Warn(SkipAcl, "every client may read and change every node", "remove it to enforce ACLs");
        }

        return skips;
    }

    private static bool IsDigest(string text)
    {
        var colon = text.IndexOf(':', StringComparison.Ordinal);
        Span<byte> hash = stackalloc byte[32];
        return colon > 0 && Convert.TryFromBase64String(text[(colon + 1)..], hash, out var length) && length == 20;
    }
}

/// <summary>Reads the ensemble's secret from the configuration or from a file. Without either, derives it from the cluster id.</summary>
internal static class EnsembleSecret
{
    public const int MinBytes = 16;
    public const int MaxBytes = 4096;

    /// <summary>The file in the data directory that a single server creates for itself.</summary>
    public const string FileName = "secret";

    public static ReadOnlyMemory<byte> Read(ValueReader values, ServerConfiguration configuration)
    {
        if (values.Text(SecurityKeys.Secret) is { } text)
        {
            if (values.Has(SecurityKeys.SecretFile))
            {
                values.Error(SecurityKeys.Secret, "secret and secretFile are both set", "remove one of them");
            }

            var bytes = Encoding.UTF8.GetBytes(text);
            if (bytes.Length is < MinBytes or > MaxBytes)
            {
                values.Error(SecurityKeys.Secret, $"has {bytes.Length} bytes; {MinBytes} to {MaxBytes} are allowed", "create one with: openssl rand -hex 32");
            }

            return bytes;
        }

        if (values.Text(SecurityKeys.SecretFile) is { } path)
        {
            return ReadFile(values, values.Find(SecurityKeys.SecretFile)!, path);
        }

        // A single server needs its secret only for its own restarts.
        if (configuration is { Servers.Count: 1, DataDirectory: { Length: > 0 } directory } && Path.Combine(directory, FileName) is var own && File.Exists(own))
        {
            return ReadFile(values, new Setting(SecurityKeys.SecretFile, own, own), own);
        }

        if (configuration.Servers.Count > 1)
        {
            values.Warn(
                SecurityKeys.SecretFile,
                "no secret is configured, so it is derived from the cluster id and can be guessed: any host that reaches the silo ports can impersonate a server",
                "create a file with: openssl rand -hex 32, copy it to every server, and set secretFile; protect the ports by a firewall");
        }

        return Derive(configuration.ClusterId);
    }

    /// <summary>Derives a secret from a cluster id. It does not depend on the server list, so servers can be added by a rolling restart.</summary>
    public static byte[] Derive(string clusterId) => SHA256.HashData(Encoding.UTF8.GetBytes("GrainKeeper ensemble secret, derived\n" + clusterId));

    /// <summary>Writes a random secret to a new file that only the owner can read.</summary>
    /// <exception cref="IOException">The file cannot be written, or it already exists.</exception>
    public static void Create(string path)
    {
        // The file gets its name only when it is complete, so that no crash leaves an empty secret.
        var temporary = Path.GetFullPath(path + ".tmp");
        File.Delete(temporary);
        using (var file = PrivateFiles.Open(temporary, new() { Mode = FileMode.CreateNew, Access = FileAccess.Write }))
        {
            file.Write(Encoding.ASCII.GetBytes(Convert.ToHexStringLower(RandomNumberGenerator.GetBytes(32)) + "\n"));
            DiskFile.Flush(file);
        }

        BusyFiles.Change(() => File.Move(temporary, path));
        DiskFileSystem.FlushDirectory(Path.GetDirectoryName(temporary)!, mayBeUnreadable: true);
    }

    /// <summary>Reads the secret from a file. After an error the result is shorter than <see cref="MinBytes"/>.</summary>
    public static byte[] ReadFile(
        ValueReader values, Setting setting, string path, Func<ValueReader, Setting, byte[], byte[]>? parse = null)
    {
        try
        {
            if (new FileInfo(path).Length is var length && length > MaxBytes)
            {
                values.Error(setting, $"the file has {length} bytes; at most {MaxBytes} are allowed", "create one with: openssl rand -hex 32");
                return [];
            }

            var bytes = (parse ?? ParseSecret)(values, setting, LimitedFile.ReadBytes(path, MaxBytes));
            if (bytes.Length < MinBytes)
            {
                values.Error(setting, $"the file has {bytes.Length} bytes; at least {MinBytes} are needed", "create one with: openssl rand -hex 32");
            }

            values.WarnIfReadableByOthers(setting, path);
            return bytes;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            values.Error(setting, $"the file cannot be read: {e.Message}", "set the path of a readable file with at least 16 bytes");
            return [];
        }
    }

    private static byte[] ParseSecret(ValueReader values, Setting setting, byte[] content)
    {
        if (content.AsSpan().StartsWith(Encoding.UTF8.Preamble))
        {
            values.Warn(setting, "starts with a byte order mark, which is ignored", "save the file without it");
        }
        else if (content.AsSpan().StartsWith(Encoding.Unicode.Preamble))
        {
            values.Warn(setting, "is in UTF-16, so the same text in UTF-8 is another secret", "copy it unchanged");
        }

        return SecretFile.SecretOf(content);
    }
}
