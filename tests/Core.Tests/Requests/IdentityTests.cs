using System.Net;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>How identities are proven, written in ACLs, and matched.</summary>
public sealed class IdentityTests
{
    private readonly AclResolver _resolver = new(seed: 1);

    [Theory]
    [InlineData("CN=a", true)]
    [InlineData("CN=b", false)]
    [InlineData(null, false)]
    public void Only_the_configured_certificate_is_the_administrator(string? administrator, bool isSuper)
    {
        var caller = AuthSchemes.WithCertificate(Credentials.None, "CN=a", administrator);

        Assert.Equal((new Identity("x509", "CN=a"), isSuper), (caller.Identities[0], caller.IsSuper));
        Assert.Same(caller, caller.Authenticate("x509", "CN=b"u8, null));
        Assert.Same(caller, AuthSchemes.WithCertificate(caller, "CN=a", administrator));
    }

    [Theory]
    [InlineData("super:password", true)]
    [InlineData("super:guess", false)]
    [InlineData("other:password", false)]
    public void Only_the_configured_login_is_the_administrator(string login, bool isSuper) => Assert.Equal(
        isSuper,
        Credentials.None.Authenticate("digest", TreeText.Utf8(login), DigestIdentity.Of("super", "password"))!.IsSuper);

    [Fact]
    public void Auth_packet_cannot_claim_an_identity()
    {
        var caller = Credentials.OfAddress(IPAddress.Parse("::ffff:10.0.0.1"));

        Assert.All(["x509", "sasl", "super", "restore"], s => Assert.Null(caller.Authenticate(s, "CN=a"u8, null)));
        Assert.Equal([new("ip", "10.0.0.1")], caller.Authenticate("ip", "10.0.0.2"u8, null)!.Identities.ToArray());
        Assert.Equal("::1", Credentials.OfAddress(IPAddress.IPv6Loopback).Identities[0].Id);
    }

    [Fact]
    public void Name_of_a_digest_ends_at_the_first_colon_or_is_the_whole_proof()
    {
        var tooLong = new string('x', 1_025);

        Assert.Equal("abc:qZk+NkcGgWq6PiVxeFDCbJzQ2J0=", IdOf("abc"));
        Assert.Equal(DigestIdentity.Of("", tooLong), IdOf(":" + tooLong));
        Assert.Null(IdOf(tooLong));

        static string? IdOf(string proof) =>
            Credentials.None.Authenticate("digest", TreeText.Utf8(proof), null)?.Identities[0].Id;
    }

    [Theory]
    [InlineData("x509", "CN=a", true)]
    [InlineData("x509", @"CN=a\,b+OU=c, O=", true)]
    [InlineData("x509", "", false)]
    [InlineData("x509", "=a", false)]
    [InlineData("x509", " =a", false)]
    [InlineData("x509", "CN=a,b", false)]
    [InlineData("x509", "CN=a+b", false)]
    [InlineData("x509", @"CN=a\", false)]
    [InlineData("digest", ":hash", true)]
    [InlineData("sasl", "@a@b", false)]
    [InlineData("sasl", "a@@b", false)]
    [InlineData("ip", "[::1]", false)]
    [InlineData("ip", "10.0.0.1/32", true)]
    [InlineData("super", "", false)]
    public void Id_must_have_the_form_of_its_scheme(string scheme, string id, bool isValid) =>
        Assert.Equal(isValid, AuthSchemes.IsValidId(scheme, id));

    [Theory]
    [InlineData("x509")]
    [InlineData("sasl")]
    public void Id_has_at_most_1024_characters(string scheme)
    {
        Assert.True(AuthSchemes.IsValidId(scheme, "CN=".PadRight(1_024, 'a')));
        Assert.False(AuthSchemes.IsValidId(scheme, "CN=".PadRight(1_025, 'a')));
    }

    [Theory]
    [InlineData("sasl", "a", "sasl", "a", true)]
    [InlineData("sasl", "b", "sasl", "a", false)]
    [InlineData("sasl", "super", "sasl", "a", true)]
    [InlineData("x509", "super", "x509", "CN=a", false)]
    [InlineData("sasl", "CN=a", "x509", "CN=a", false)]
    [InlineData("sasl", "a", "sasl", "anyone", false)]
    [InlineData("sasl", "a", "world", "a", false)]
    [InlineData("ip", "10.0.0.1", "ip", "invalid", false)]
    [InlineData("ip", "fe80::1%2", "ip", "0.0.0.0/0", false)]
    [InlineData("ip", "10.0.0.10", "ip", "010.000.000.010", true)]
    [InlineData("ip", "2001:db8::1", "ip", "2001:db8::2", false)]
    [InlineData("ip", "8.0.0.1", "ip", "010.0.0.0/8", false)]
    public void Entry_admits_only_its_scheme_and_id(string scheme, string id, string ofAcl, string wanted, bool admits)
    {
        var (acl, caller) = (Frames.Acl(Permissions.All, ofAcl, wanted), Credentials.None.With(new(scheme, id)));

        Assert.Equal(admits, AclChecker.Allows(acl, Permissions.Read, caller));
    }

    [Fact]
    public void Imported_empty_ACL_admits_every_client_as_in_ZooKeeper() =>
        Assert.True(AclChecker.Allows(new AclList([]), Permissions.Write, Credentials.None));

    [Theory]
    [InlineData("digest", "u:hash", "u:x", "u:…")]
    [InlineData("digest", "u", "u", "u")]
    [InlineData("digest", ":hash", ":x", ":…")]
    [InlineData("auth", "u:hash", "u:hash", "u:…")]
    [InlineData("super", "u:hash", "u:hash", "u:…")]
    [InlineData("ip", "::1", "::1", "::1")]
    public void Hashes_are_masked_for_readers_and_in_logs(string scheme, string id, string read, string logged)
    {
        var acl = Frames.Acl(Permissions.Write, scheme, id);

        Assert.Equal((read, $"{scheme}:{logged}:w"), (AclChecker.WithoutHash(acl[0]).Id, acl.ToString()));
    }

    [Fact]
    public void ACL_has_a_limited_number_of_entries_also_after_auth_is_replaced()
    {
        var one = Credentials.None.With(new("x509", "CN=a"));
        var others = Enumerable.Range(1, AclList.MaxEntries - 1).Select(i => new AclEntry(0, "sasl", $"{i}"));
        var longest = AclJuteConverter.ToVector(new AclList([.. others, AclList.Creator[0]]));
        var tooLong = new JuteReader([0, 0, 0x10, 1, .. new byte[12 * 0x1001]]);

        Assert.Equal([.. others, new(Permissions.All, "x509", "CN=a")], _resolver.Resolve(longest, one)!);
        Assert.Null(_resolver.Resolve(longest, one.With(new("sasl", "b"))));
        Assert.Null(_resolver.Resolve(AclVector.Read(ref tooLong), one));
    }

    [Fact]
    public void Cache_of_ACLs_is_limited_in_their_size_and_number()
    {
        var first = Resolve(new string('x', 492));
        Assert.NotSame(Resolve(new string('x', 493)), Resolve(new string('x', 493)));
        Assert.All(Enumerable.Range(1, 1_023), i => Assert.Equal($"{i}", Resolve($"{i}")[0].Id));
        Assert.Same(first, Resolve(first[0].Id));

        Resolve("one more");

        Assert.NotSame(first, Resolve(first[0].Id));

        AclList Resolve(string id) =>
            _resolver.Resolve(AclJuteConverter.ToVector(Frames.Acl(Permissions.All, "sasl", id)), Credentials.None)!;
    }
}
