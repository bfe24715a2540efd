using System.Net;
using System.Text;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Requests;

public class AclTests
{
    // user "super", password "admin": the digest that ZooKeeper's documentation shows.
    private const string SuperDigest = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs=";
    private static readonly Credentials Local = Credentials.OfAddress(IPAddress.Parse("10.0.0.1"));
    private readonly AclResolver _resolver = new(seed: 1);

    [Fact]
    public void A_digest_is_the_base64_of_the_sha1_of_user_and_password()
    {
        var caller = AuthSchemes.Authenticate("digest", "super:admin"u8, Local, superDigest: null);

        Assert.NotNull(caller);
        Assert.Equal([new Identity("ip", "10.0.0.1"), new Identity("digest", SuperDigest)], caller.Identities.ToArray());
        Assert.False(caller.IsSuper);
    }

    [Fact]
    public void The_super_digest_bypasses_all_acls()
    {
        var caller = AuthSchemes.Authenticate("digest", "super:admin"u8, Local, SuperDigest)!;
        var wrong = AuthSchemes.Authenticate("digest", "super:admix"u8, Local, SuperDigest)!;
        var acl = new AclList([new AclEntry(Permissions.None, "world", "anyone")]);

        Assert.True(AclChecker.Allows(acl, Permissions.Write, caller));
        Assert.False(AclChecker.Allows(acl, Permissions.Write, wrong));
    }

    [Fact]
    public void Matching_ACL_entry_grants_only_its_own_permissions()
    {
        var joe = AuthSchemes.Authenticate("digest", "joe:secret"u8, Local, null)!;
        var acl = new AclList(
        [
            new AclEntry(Permissions.Read, "world", "anyone"),
            new AclEntry(Permissions.Write, "digest", joe.Identities[1].Id),
            new AclEntry(Permissions.Create, "ip", "10.0.0.0/8"),
        ]);

        Assert.True(AclChecker.Allows(acl, Permissions.Read, Credentials.None));
        Assert.False(AclChecker.Allows(acl, Permissions.Write, Local));
        Assert.True(AclChecker.Allows(acl, Permissions.Write, joe));
        Assert.True(AclChecker.Allows(acl, Permissions.Create, Local));
        Assert.False(AclChecker.Allows(acl, Permissions.Create, Credentials.OfAddress(IPAddress.Parse("11.0.0.1"))));
        Assert.False(AclChecker.Allows(acl, Permissions.Admin | Permissions.Delete, joe));
        Assert.True(AclChecker.Allows(acl, Permissions.Admin | Permissions.Read, Local));
    }

    [Fact]
    public void Encoded_credentials_round_trip_and_truncated_ones_are_rejected()
    {
        var caller = AuthSchemes.Authenticate("digest", "joe:secret"u8, Local, null)!;

        Assert.Equal(caller.Identities.ToArray(), Credentials.Decode(caller.Encoded).Identities.ToArray());
        Assert.True(Credentials.Decode(Credentials.Server.Encoded).IsSuper);
        for (var cut = 0; cut < caller.Encoded.Length; cut++)
        {
            var bytes = caller.Encoded[..cut].ToArray();
            Assert.Throws<FormatException>(() => Credentials.Decode(bytes));
        }
    }

    [Fact]
    public void Number_of_identities_per_connection_is_limited()
    {
        var caller = Local;
        for (var i = 0; i < 200; i++)
        {
            caller = AuthSchemes.Authenticate("digest", Encoding.UTF8.GetBytes($"user{i}:x"), caller, null)!;
        }

        Assert.Equal(Credentials.MaxIdentities, caller.Identities.Length);
    }

    [Fact]
    public void Digest_auth_rejects_user_names_that_are_too_long_or_invalid_UTF8()
    {
        Assert.NotNull(AuthSchemes.Authenticate("digest", Encoding.UTF8.GetBytes(new string('u', 1_024) + ":x"), Local, null));
        Assert.Null(AuthSchemes.Authenticate("digest", Encoding.UTF8.GetBytes(new string('u', 1_025) + ":x"), Local, null));
        Assert.Null(AuthSchemes.Authenticate("digest", [0xff, (byte)':', (byte)'x'], Local, null));
    }

    [Fact]
    public void Auth_ACL_entry_expands_to_the_authenticated_identities_of_the_client()
    {
        var joe = AuthSchemes.Authenticate("digest", "joe:secret"u8, Local, null)!;
        var ann = AuthSchemes.Authenticate("digest", "ann:secret"u8, Local, null)!;
        var auth = new AclList([new AclEntry(Permissions.All, "auth", string.Empty)]);

        Assert.Equal([new AclEntry(Permissions.All, "digest", joe.Identities[1].Id)], Resolve(auth, joe)!);
        Assert.Equal([new AclEntry(Permissions.All, "digest", ann.Identities[1].Id)], Resolve(auth, ann)!);
        Assert.Null(Resolve(auth, Local));
    }

    [Theory]
    [InlineData("world", "everyone")]
    [InlineData("digest", "joe")]
    [InlineData("digest", "joe:")]
    [InlineData("digest", "joe:a:b")]
    [InlineData("ip", "10.0.0")]
    [InlineData("sasl", "joe@a@b")]
    [InlineData("sasl", "joe/host/more@REALM")]
    [InlineData("sasl", "joe@REALM/host")]
    [InlineData("", "")]
    public void ACL_with_a_malformed_id_is_invalid(string scheme, string id) =>
        Assert.Null(Resolve(new AclList([new AclEntry(Permissions.All, scheme, id)]), Local));

    [Theory]
    [InlineData("kafka")]
    [InlineData("kafka@EXAMPLE.COM")]
    [InlineData("kafka/broker1.example.com@EXAMPLE.COM")]
    [InlineData("a/b/c")]
    public void ACL_with_a_well_formed_SASL_name_is_valid(string name)
    {
        var acl = new AclList([new AclEntry(Permissions.All, "sasl", name)]);

        Assert.Equal(acl, Resolve(acl, Local));
    }

    [Fact]
    public void Empty_ACL_is_invalid_and_duplicate_entries_are_removed()
    {
        var twice = new AclEntry(Permissions.All, "world", "anyone");

        Assert.Null(Resolve(new AclList([]), Local));
        Assert.Equal(AclList.Open, Resolve(new AclList([twice, twice]), Local));
    }

    [Fact]
    public void Resolving_a_known_ACL_returns_the_cached_instance()
    {
        var first = Resolve(AclList.ReadOnly, Local);

        Assert.Same(first, Resolve(AclList.ReadOnly, Credentials.None));
    }

    private AclList? Resolve(AclList acl, Credentials caller) => _resolver.Resolve(AclJuteConverter.ToVector(acl), caller);
}
