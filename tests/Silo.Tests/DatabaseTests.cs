using GrainKeeper.Core.Requests;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the settings of databases that participate in transactions.</summary>
[System.Runtime.Versioning.UnsupportedOSPlatform("windows")]
public sealed class DatabaseTests
{
    private const string Connection = "Host=db;Database=d;Username=u;Password=hidden";
    private const string Alice = "alice:D/InIHSb7yEEbrWz8b9l71RjZJU=";
    private const string Bob = "bob:AAAAAAAAAAAAAAAAAAAAAAAAAAA=";

    [Fact]
    public void Database_settings_define_connection_string_allow_list_and_log_tree()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"transactions.postgres.Orders-1={Connection}\ntransactions.postgres.orders-1.allow=digest:{Alice}, digest:{Bob}\ntransactions.postgres.orders-1.logTree=shop\nsecret=0123456789abcdef\nclientPort=2181\n");
        var configuration = temporaryConfiguration.Load();
        var database = Assert.Single(configuration.Databases);
        Assert.Equal(("orders-1", "postgres.orders-1", Connection, "shop"), (database.Name, database.Participant.Name, database.ConnectionString, database.LogTree));
        Assert.Equal([new Identity("digest", Alice), new Identity("digest", Bob)], database.Allow);
        Assert.Empty(configuration.Warnings);
        Assert.DoesNotContain("hidden", database + configuration.ToString(), StringComparison.Ordinal);
        database.Validate();
    }

    [Fact]
    public void Databases_can_be_declared_by_any_source_and_removed_by_empty_value()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"transactions.postgres.orders={Connection}\n");
        Assert.Equal("root", Assert.Single(temporaryConfiguration.Load().Databases).LogTree);
        Assert.Empty(temporaryConfiguration.Load().Databases[0].Allow);
        Assert.Empty(temporaryConfiguration.Load(["transactions.postgres.orders="]).Databases);
        var environment = new Dictionary<string, string> { ["GRAINKEEPER_TRANSACTIONS_POSTGRES_STOCK"] = Connection };
        Assert.Equal(["orders", "stock"], temporaryConfiguration.Load(environment: environment).Databases.Select(d => d.Name));
    }

    [Fact]
    public void Database_connection_string_can_be_read_from_file()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        var path = Path.Combine(temporaryConfiguration.Directory, "orders");
        File.WriteAllText(path, Connection + "\n");
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite);
        string[] settings = ["transactions.postgres.orders.file=" + path, "secret=0123456789abcdef", "clientPort=2181"];
        Assert.Equal(Connection, Assert.Single(temporaryConfiguration.Load(settings).Databases).ConnectionString);
        Assert.Equal(path, Assert.Single(temporaryConfiguration.Load(settings).Databases).ConnectionFile);
        Assert.Empty(temporaryConfiguration.Load(settings).Warnings);
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.OtherRead);
        Assert.Equal($"run: chmod 600 {path}", Assert.Single(temporaryConfiguration.Load(settings).Warnings).Remedy);
        Assert.Equal("both the connection string and a file with it are configured", Assert.Single(temporaryConfiguration.Errors([.. settings, "transactions.postgres.orders=" + Connection])).What);
        Assert.StartsWith("the file cannot be read", Assert.Single(temporaryConfiguration.Errors(["transactions.postgres.orders.file=/no/such"])).What, StringComparison.Ordinal);
        File.WriteAllText(path, new string('x', 5_000));
        Assert.Equal("the connection string has 5000 characters, 1 to 4096 are allowed", Assert.Single(temporaryConfiguration.Errors(settings)).What);
    }

    [Theory]
    [InlineData("transactions.postgres.orders=Password=hidden", "the connection string names no Host")]
    [InlineData("transactions.postgres.orders=hidden", "the connection string cannot be parsed")]
    [InlineData("transactions.postgres.orders.allow=x509:CN=a", "no connection string is configured")]
    [InlineData("transactions.postgres.orders.connection=hidden", "unknown key")]
    [InlineData("transactions.postgres.or__ders=hidden", "unknown key")]
    [InlineData("transactions.postgres.orders.logTree=a/b", "is not a valid tree name")]
    [InlineData("transactions.postgres.orders.allow=digest:alice", "'digest:alice' is not digest:user:hash")]
    [InlineData("transactions.postgres.orders.allow=ip:10.0.0.1", "'ip:10.0.0.1' is not digest:user:hash")]
    [InlineData("transactions.postgres.orders.allow=x509:billing", "'x509:billing' is not digest:user:hash")]
    [InlineData("transactions.postgres.orders.allow=", "")]
    public void Invalid_database_settings_are_reported_without_secrets(string line, string expected)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(line.Contains(".allow", StringComparison.Ordinal) && expected.StartsWith('\'') || line.Contains("logTree", StringComparison.Ordinal)
            ? $"transactions.postgres.orders={Connection}\n{line}\n"
            : line + "\n");
        if (expected.Length == 0)
        {
            Assert.Empty(temporaryConfiguration.Load().Databases);
            return;
        }

        var error = Assert.Single(temporaryConfiguration.Errors());
        Assert.StartsWith(expected, error.What, StringComparison.Ordinal);
        Assert.DoesNotContain("hidden", error.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Database_keys_cause_no_unknown_key_warning()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"transactions.postgres.orders={Connection}\ntransactions.postgres.orders.allow=digest:{Alice}\n");
        Assert.DoesNotContain(temporaryConfiguration.Load().Warnings, w => w.Key.StartsWith("transactions", StringComparison.Ordinal));
        Assert.True(KeyCatalogue.IsSecret("transactions.postgres.orders"));
        Assert.False(KeyCatalogue.IsSecret("transactions.postgres.orders.allow"));
    }
}
