using GrainKeeper.Contracts;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Transactions.Postgres;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of the databases that can take part in transactions.</summary>
internal static class DatabaseKeys
{
    private const string Prefix = "transactions.postgres.";
    private const int MaxDatabases = 100;

    private static readonly string[] Parts = ["file", "allow", "logtree"];

    private static readonly TextKey Connection = new(
        "transactions.postgres.NAME",
        "as in Npgsql, with `Host`, at most 4,096 characters", "connection string. Secret") { Default = "required without a file", Form = ValueSyntax.Secret };

    private static readonly TextKey ConnectionFile = new(
        "transactions.postgres.NAME.file", "path",
        "file with only the connection string. Its password is read again when a login fails. Mode 600")
    {
        Form = ValueSyntax.Path,
    };

    private static readonly TextKey Allow = new(
        "transactions.postgres.NAME.allow", "`digest:user:hash`, `x509:subject`",
        "identities that may use it besides the administrator, separated by commas")
    {
        Default = "none",
        Form = ValueSyntax.Literal,
        IsList = true,
    };

    private static readonly TextKey LogTree = new(
        "transactions.postgres.NAME.logTree", "tree", "tree that logs votes and decisions; its leader connects to the database") { Default = TreeName.Root };

    public static readonly KeyTable Table = new("Databases in transactions", [Connection, ConnectionFile, Allow, LogTree], Read);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values) => configuration with { Databases = Read(values) };

    private static IReadOnlyList<PostgresOptions> Read(ValueReader values)
    {
        var names = new SortedSet<string>(StringComparer.Ordinal);
        foreach (var setting in values.Settings.Where(s => s.Value.Length > 0 && s.NormalizedKey.StartsWith(Prefix, StringComparison.Ordinal)))
        {
            var parts = setting.NormalizedKey[Prefix.Length..].Split('.', 2);
            var (name, part) = (parts[0], parts.Length > 1 ? parts[1] : null);
            if (!PostgresOptions.IsName(name) || (part is not null && !Parts.Contains(part)))
            {
                values.Error(
                    setting,
                    "unknown key: the database name has 1 to 40 letters, digits and '-', optionally followed by .file, .allow or .logTree",
                    "write transactions.postgres.NAME=Host=…;Database=…;Username=…;Password=…");
            }
            else
            {
                names.Add(name);
            }
        }

        if (names.Count > MaxDatabases)
        {
            values.Error(Prefix + "NAME", $"{names.Count} databases are configured, the maximum is {MaxDatabases}", "remove some");
            return [];
        }

        return [.. names.Select(n => Read(values, n)).OfType<PostgresOptions>()];
    }

    private static PostgresOptions? Read(ValueReader values, string name)
    {
        var key = Prefix + name;
        if (ReadConnection(values, key) is not { } connection)
        {
            return null;
        }

        var tree = values.Text(key + ".logTree") ?? TreeName.Root;
        if (!TreeName.IsValid(tree))
        {
            values.Error(key + ".logTree", "is not a valid tree name", "set the name of a tree, or remove the line to use root");
            return null;
        }

        return new PostgresOptions
        {
            Name = name, ConnectionString = connection, ConnectionFile = values.Text(key + ".file"), LogTree = tree,
            Allow = ReadAllow(values, key + ".allow"),
        };
    }

    private static IReadOnlyList<Identity> ReadAllow(ValueReader values, string key)
    {
        try
        {
            if (values.Text(key) is not { } text)
            {
                return [];
            }

            if (text.All(c => c is ',' or ' '))
            {
                values.Warn(key, "contains no identity, so only the administrator may use the database", "write identities as in ACLs, or remove the line");
                return [];
            }

            return PostgresAuthorization.Parse(text.Trim(',', ' '));
        }
        catch (FormatException e)
        {
            values.Error(key, e.Message, "write digest:USER:DIGEST, separated by commas; gk digest USER prints USER:DIGEST");
            return [];
        }
    }

    private static string? ReadConnection(ValueReader values, string key)
    {
        var file = key + ".file";
        if (values.Text(key) is { } text)
        {
            if (values.Has(file))
            {
                values.Error(file, "both the connection string and a file with it are configured", "remove one of them");
            }

            return Checked(values, values.Find(key)!, text);
        }

        if (values.Text(file) is not { } path)
        {
            values.Error(key, "no connection string is configured", $"set {key}, or set {file} to a file that contains it");
            return null;
        }

        var setting = values.Find(file)!;
        try
        {
            var read = PostgresConnectionString.ReadFile(path);
            values.WarnIfReadableByOthers(setting, path);
            return Checked(values, setting, read);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            values.Error(setting, $"the file cannot be read: {e.Message}", "set the path of a readable file that contains only the connection string");
            return null;
        }
    }

    private static string? Checked(ValueReader values, Setting setting, string text)
    {
        if (PostgresConnectionString.Check(text) is not { } wrong)
        {
            return text;
        }

        values.Error(setting, $"the connection string {wrong}", "use the format of Npgsql: Host=…;Database=…;Username=…;Password=…");
        return null;
    }
}
