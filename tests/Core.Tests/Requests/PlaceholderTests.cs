using System.Buffers;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;
using static GrainKeeper.Core.Tests.Requests.Writes;

namespace GrainKeeper.Core.Tests.Requests;

/// <summary>The nodes that exist only for locks. The leader must never delete one on which a program relies.</summary>
public sealed class PlaceholderTests
{
    private readonly TestLeader _leader = new();

    [Fact]
    public void Placeholder_is_created_only_by_a_single_create2_without_data_and_looks_persistent()
    {
        var create = Create("/l", Placeholder.Mode);
        _leader.Expect(BadArguments, Create("/l", Placeholder.Mode, "x"), Multi(create));
        _leader.Expect(BadArguments, create with { Type = OpCode.Create });

        _leader.Expect(Ok, create);

        var node = _leader.Tree.Get("/l");
        Assert.Equal((NodeKind.Persistent, 0L, NodeKind.Ttl), (node.Kind, node.Ttl, node.StoredKind));
    }

    [Theory]
    [InlineData(Placeholder.Mode)]
    [InlineData(Placeholder.AncestorMode)]
    public void New_placeholder_waits_a_minute_for_its_first_child(CreateMode mode)
    {
        _leader.Given(Create("/l", mode)).Wall += 60_000;
        Assert.Equal((false, true, Nothing), Fate("/l"));

        _leader.Wall++;
        Assert.Equal((true, true, Ok), Fate("/l"));
    }

    [Theory]
    [InlineData(Placeholder.Mode, true)]
    [InlineData(Placeholder.AncestorMode, false)]
    public void After_its_last_child_only_a_lock_is_found_by_the_search(CreateMode mode, bool isLock)
    {
        _leader.Given(Create("/l", mode), Create("/l/a"));
        Assert.Equal((false, isLock, Nothing), Fate("/l"));

        _leader.Given(Delete("/l/a"));
        Assert.Equal((isLock, isLock, Ok), Fate("/l"));
    }

    [Theory]
    [InlineData(Placeholder.Mode, true)]
    [InlineData(CreateMode.PersistentTtl, false)]
    public void Copy_may_omit_an_ancestor_only_above_a_placeholder(CreateMode child, bool isOmitted)
    {
        _leader.Given(Create("/a", Placeholder.AncestorMode), Create("/a/l", child));

        Assert.Equal((false, isOmitted, Nothing), Fate("/a"));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Written_placeholder_stays(bool isData)
    {
        _leader.Given(Create("/l", Placeholder.Mode), isData ? SetData("/l") : SetAcl("/l", AclList.Open));
        _leader.Wall += 1L << 41;

        Assert.Equal((false, false, Nothing), Fate("/l"));
    }

    [Fact]
    public void Placeholder_whose_version_has_overflowed_to_zero_stays()
    {
        _leader.Given(Create("/l", Placeholder.Mode)).Who = Credentials.None.ForRestore();
        _leader.Expect(Ok, RaiseVersion(OpCode.SetData, "/l", -2), SetData("/l"));
        _leader.Wall += 100_000;

        Assert.Equal((false, false, Nothing), Fate("/l"));
    }

    [Fact]
    public void Placeholder_stays_once_a_program_has_tried_to_create_it_as_a_persistent_node()
    {
        _leader.Given(Create("/l", Placeholder.Mode, acl: AclList.ReadOnly), Create("/p"));
        Write[] others =
            [Create("/l", Placeholder.Mode), Create("/l", CreateMode.Ephemeral), Multi(Create("/l")), Create("/p")];
        Assert.All(others, write => Assert.Equal((NodeExists, false), (_leader.Send(write), Keep())));

        Assert.Equal((NodeExists, true), (_leader.Send(Create("/l")), Keep()));

        Assert.Equal(["SetAcl /l"], _leader.Last);
        Assert.Equal(AclList.ReadOnly, _leader.Tree.Get("/l").Acl);
        Assert.Equal((NodeExists, false), (_leader.Send(others[0]), Keep()));
        _leader.Commit(5);
        _leader.Wall += 100_000;
        Assert.Equal((false, false, Nothing), Fate("/l"));
    }

    [Theory]
    [InlineData(false, Permissions.Read, true)]
    [InlineData(true, Permissions.All, true)]
    [InlineData(true, Permissions.Read, false)]
    public void Placeholder_stays_if_its_parent_was_protected_later(bool isLater, Permissions left, bool isDeleted)
    {
        var (protect, create) = (SetAcl("/", Only(left)), Create("/l", Placeholder.Mode));
        _leader.Given(isLater ? [create, protect] : [protect, create]).Wall += 100_000;

        Assert.Equal((true, isDeleted, isDeleted ? Ok : Nothing), Fate("/l"));
    }

    [Fact]
    public void Marked_ancestor_keeps_its_version_and_can_be_deleted()
    {
        _leader.Given(Create("/a"), Create("/a/l"), Delete("/a/l")).Expect(Nothing, Collect("/a"));

        StoreMark("/a");

        _leader.Expect(Ok, Multi(Check("/a", 0)));
        Assert.Equal((false, false, Ok), Fate("/a"));
    }

    [Fact]
    public void Marked_system_node_is_not_deleted()
    {
        StoreMark("/zookeeper/quota");

        _leader.Expect(Nothing, Collect("/zookeeper/quota"));
    }

    [Fact]
    public void Placeholder_in_the_reserve_of_a_quota_becomes_data_only_when_the_quota_allows_it()
    {
        _leader.Given(Quota("/q", nodes: 3), Create("/q"), Create("/q/a"), Create("/q/early", Placeholder.Mode));
        _leader.Given(Create("/q/l", Placeholder.Mode));

        _leader.Expect(QuotaExceeded, SetData("/q/l"), Create("/q/l"));
        Assert.False(Keep());
        _leader.Expect(NodeExists, Multi(Create("/q/l")));
        _leader.Expect(Ok, SetData("/q/early"), Delete("/q/a"), SetData("/q/l"));
        _leader.Expect(Ok, Create("/q/m", Placeholder.Mode), SetData("/q/l"));
        _leader.Who = Credentials.None.ForRestore();
        _leader.Expect(Ok, SetData("/q/m"));
    }

    [Fact]
    public void Placeholder_in_the_reserve_of_the_capacity_becomes_data_only_when_there_is_capacity()
    {
        var leader = new TestLeader(TestLeader.Defaults with { EnforceQuota = false }).Given(Quota("/l", nodes: 0));
        leader.Capacity.Set(new(PersistentData: 102, 1_000, 10_000));
        leader.Given(Create("/k", Placeholder.Mode), Create("/l", Placeholder.Mode));
        leader.Capacity.Set(new(PersistentData: 0, 1_000, 10_000));

        leader.Expect(Ok, SetData("/k"));
        leader.Expect(SystemError, SetData("/l"), Create("/l"));
        leader.Who = Credentials.None.ForRestore();
        leader.Expect(SystemError, RaiseVersion(OpCode.SetData, "/l", 5));
        leader.Who = Credentials.None;
        leader.Expect(Ok, Delete("/k"), SetData("/l"));
    }

    [Theory]
    [InlineData(0, false, "/l")]
    [InlineData(0, true, "")]
    [InlineData(1_000, false, "")]
    public void Last_child_releases_an_unwritten_placeholder_in_the_reserve(int capacity, bool isWritten, string path)
    {
        _leader.Capacity.Set(new(capacity, 1_000, 10_000));
        _leader.Given(Create("/l", Placeholder.Mode), SetAcl(isWritten ? "/l" : "/", AclList.Open));
        _leader.Given(Create("/l/a", CreateMode.Ephemeral), Create("/l/b", CreateMode.Ephemeral));

        Assert.Equal(["", path, ""], [Released(Delete("/l/a")), Released(Delete("/l/b")), Released(SetData("/"))]);

        string Released(Write write) => Encoding.UTF8.GetString(_leader.Given(write).Preparer.ReleasedInReserve.Span);
    }

    [Fact]
    public void Ephemeral_node_is_never_taken_for_a_placeholder_or_a_marked_ancestor()
    {
        _leader.Session = Placeholder.LifetimeOf(Placeholder.Mode, usesReserve: false, 0);
        _leader.Given(Create("/e", CreateMode.Ephemeral)).Who = Credentials.None.ForRestore();
        _leader.Wall += 100_000;
        Assert.Equal((false, false, Nothing), Fate("/e"));

        _leader.Expect(Ok, RaiseVersion(OpCode.SetData, "/e", -2), SetData("/e"));
        Assert.Equal((false, false, Nothing), Fate("/e"));
    }

    /// <summary>Applies the transaction with which a log of 0.6.0 marks a <see cref="LockAncestor"/>.</summary>
    private void StoreMark(string path)
    {
        var (txn, zxid) = (new ArrayBufferWriter<byte>(), _leader.NextZxid);
        var writer = new TxnWriter(txn);
        writer.Begin(new TxnHeader(0, 0, _leader.Wall, OpCode.SetData));
        writer.SetData(OpCode.SetData, TreeText.Utf8(path), [], false, 0);
        writer.End();
        _leader.Tree.Apply(zxid, txn.WrittenSpan);
        _leader.Applied.Apply(zxid, txn.WrittenSpan);
    }

    private bool Keep() =>
        _leader.Preparer.TryKeepPlaceholder(_leader.NextZxid, _leader.Wall, out var txn) && _leader.Propose(txn) == Ok;

    private (bool IsFound, bool IsOmittedByCopies, ErrorCode Deletion) Fate(string path)
    {
        var found = new List<byte[]>();
        _leader.Tree.FindCollectable(_leader.Wall, 10, found);
        return (found.Count > 0, _leader.Tree.Get(path).IsOnlyForLocks(), _leader.Send(Collect(path)));
    }
}
