using System.Net;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;

namespace GrainKeeper.Transactions.Tests.Databases;

public sealed class PostgresAccessListTests
{
    private const string Alice = "alice:D/InIHSb7yEEbrWz8b9l71RjZJU=";
    private const string Bob = "bob:AAAAAAAAAAAAAAAAAAAAAAAAAAA=";

    [Fact]
    public void Database_can_be_used_only_by_administrator_and_allowed_identities()
    {
        var options = Options with { Allow = PostgresAuthorization.Parse($"digest:{Alice}, digest:{Bob}") };
        options.Validate();
        var anybody = Credentials.OfAddress(IPAddress.Loopback);
        Assert.False(PostgresAuthorization.Allows(options, anybody));
        Assert.False(PostgresAuthorization.Allows(options, anybody.With(new Identity("digest", "alice:AAAAAAAAAAAAAAAAAAAAAAAAAAA="))));
        Assert.False(PostgresAuthorization.Allows(options, anybody.With(new Identity("x509", Alice))));
        Assert.True(PostgresAuthorization.Allows(options, anybody.With(new Identity("digest", Alice))));
        Assert.True(PostgresAuthorization.Allows(options, anybody.With(new Identity("digest", Bob))));
        Assert.True(PostgresAuthorization.Allows(options, Credentials.Server));
        Assert.False(PostgresAuthorization.Allows(Options, anybody.With(new Identity("digest", Alice))));
        Assert.True(PostgresAuthorization.Allows(Options, Credentials.Server));
    }

    [Fact]
    public void Certificate_subjects_with_commas_are_allowed_beside_digests()
    {
        var options = Options with { Allow = PostgresAuthorization.Parse($"x509:CN=a,O=B, digest:{Bob},x509:CN=c") };
        options.Validate();
        Assert.Equal([new("x509", "CN=a,O=B"), new("digest", Bob), new("x509", "CN=c")], options.Allow);
        Assert.True(PostgresAuthorization.Allows(options, Credentials.None.With(new Identity("x509", "CN=a,O=B"))));
        Assert.False(PostgresAuthorization.Allows(options, Credentials.None.With(new Identity("x509", "CN=a"))));
    }

    [Theory]
    [InlineData("digest:alice")]
    [InlineData("digest:alice:secret")]
    [InlineData("ip:127.0.0.1")]
    [InlineData("x509:a")]
    [InlineData("world:anyone")]
    [InlineData("super:")]
    [InlineData("CN=a,digest:" + Alice)]
    [InlineData("")]
    public void Database_allow_list_rejects_malformed_or_unauthenticated_identities(string text) => Assert.Throws<FormatException>(() => PostgresAuthorization.Parse(text));

    [Fact]
    public void Invalid_database_options_are_named_without_exposing_connection_string()
    {
        foreach (var (options, name) in new[]
        {
            (Options with { Name = "Orders" }, "Name"), (Options with { ConnectionString = "Password=hidden" }, "ConnectionString"), (Options with { Allow = [new Identity("ip", "::1")] }, "Allow"),
            (Options with { Allow = [new Identity("x509", "a")] }, "Allow"),
            (Options with { MaxPreparing = 0 }, "MaxPreparing"),
            (Options with { ResolveInterval = 1 }, "ResolveInterval"),
            (Options with { WarnAge = 1 }, "WarnAge"), (Options with { OrphanAge = -1 }, "OrphanAge"),
        })
        {
            var error = Assert.Throws<ArgumentException>(options.Validate);
            Assert.Equal(name, error.ParamName);
            Assert.DoesNotContain("hidden", error.Message + options, StringComparison.Ordinal);
        }
    }

    [Fact]
    public void Prepared_transaction_id_survives_encoding_and_fits_PostgreSQL_limit()
    {
        var id = new TransactionId(new string('h', TransactionId.MaxHomeLength), long.MaxValue, long.MaxValue);
        var prefix = PreparedTransactionId.PrefixOf(new string('0', 20));
        var mark = PreparedTransactionId.Of(prefix, long.MaxValue, id) with { Xid = ulong.MaxValue.ToString(System.Globalization.CultureInfo.InvariantCulture) };
        Assert.InRange(mark.Gid.Length, 1, 199);
        Assert.Equal(mark, PreparedTransactionId.Decode(mark.Encode()));
        Assert.Equal(mark with { Xid = null }, PreparedTransactionId.Parse(prefix, mark.Gid));
        foreach (var other in new[] { "gk:x:1:home:1:1", prefix, prefix + "1", prefix + "x:home:1:1", prefix + "1:home:1", "theirs" })
        {
            Assert.Null(PreparedTransactionId.Parse(prefix, other));
        }

        Assert.Throws<FormatException>(() => PreparedTransactionId.Decode(mark.Encode().AsMemory(0, 30)));
        Assert.Throws<FormatException>(() => PreparedTransactionId.Decode((byte[])[.. mark.Encode(), (byte)'x']));
    }

    private static PostgresOptions Options => new() { Name = "orders", ConnectionString = "Host=db;Password=hidden" };
}
