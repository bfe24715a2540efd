using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The leader's resolution of <c>inherit:default:cdrwa</c>.</summary>
public sealed class DerivedAclTests
{
    private static readonly AclList Team = Acl("x509:CN=a:cr"), OfMember = Acl("x509:CN=a:cdrw");

    private readonly TestLeader _leader = new() { Who = Credentials.Server };

    [Theory]
    [InlineData("world:anyone:cdrwa", "world:anyone:cdrwa")]
    [InlineData("world:anyone:c x509:CN=a:cdrwa", "world:anyone:cdrwa")]
    [InlineData("world:anyone:r", "world:anyone:r")]
    [InlineData("x509:CN=a:cdrwa world:anyone:r", "x509:CN=a:cdrwa world:anyone:r")]
    [InlineData("x509:CN=a:c x509:CN=b:rw x509:CN=c:ca", "x509:CN=a:cdrw x509:CN=b:rw x509:CN=c:cdrwa")]
    [InlineData("x509:CN=a:c x509:CN=a:cr", "x509:CN=a:cdrw")]
    public void Node_is_open_or_lets_the_creators_of_its_parent_use_it(string parent, string expected)
    {
        _leader.Given(Create("/p", acl: Acl(parent)));

        _leader.Expect(Ok, Create("/p/a", acl: AclList.Derived), Create("/p/a/b", acl: AclList.Derived));

        Assert.Equal(Acl(expected), _leader.Tree.Get("/p/a").Acl);
        Assert.Equal(Acl(expected), _leader.Tree.Get("/p/a/b").Acl);
    }

    [Fact]
    public void Pending_changes_of_the_parent_count()
    {
        _leader.Given(Create("/p"), Create("/p/open", acl: AclList.Derived));

        _leader.Expect(
            Ok,
            SetAcl("/p", Team),
            Create("/p/a", acl: AclList.Derived),
            Multi(Create("/q", acl: Team), Create("/q/a", acl: AclList.Derived)));

        string[] paths = ["/p/open", "/p/a", "/q/a"];
        Assert.Equal([AclList.Open, OfMember, OfMember], paths.Select(path => _leader.Tree.Get(path).Acl));
    }

    [Fact]
    public void Dry_runs_store_the_resulting_ACL_and_compute_it_only_once()
    {
        var resolved = new Queue<AclList>();
        _leader.Given(Create("/p", acl: Team));
        var operations = TreeOperations.Decode(Encode(AclList.Derived));

        Assert.Equal(Ok, _leader.Preparer.DryRun(operations.ToRequest(), default, 0, out _, resolved));
        Assert.Equal(Ok, _leader.Preparer.DryRun(operations.ToRequest(), default, 0, out _, resolved));

        Assert.Single(resolved.Distinct<object>(ReferenceEqualityComparer.Instance));
        Assert.Equal(Encode(OfMember), operations.EncodeWith(resolved));

        static byte[] Encode(AclList acl) => TreeOperations.Encode(
            Credentials.Server, Multi(Create("/p/a", acl: acl), Create("/p/a/b", acl: acl)).Body);
    }

    [Fact]
    public void Entry_is_valid_only_alone_with_all_permissions_in_a_create() => _leader.Expect(
        InvalidAcl,
        Create("/a", acl: Acl("inherit:default:cdrwa x509:CN=a:a")),
        Create("/a", acl: Acl("inherit:default:cdrw")),
        SetAcl("/", AclList.Derived));

    private static AclList Acl(string text) => new(text.Split(' ').Select(entry => entry.Split(':')).Select(parts =>
        new AclEntry((Permissions)parts[2].Sum(letter => 1 << "rwcda".IndexOf(letter)), parts[0], parts[1])));
}
