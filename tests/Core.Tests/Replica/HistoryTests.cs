using System.Net;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the history of nodes: a client receives all changes in the log that it may read.</summary>
public sealed class HistoryTests
{
    private readonly TestEnsemble _ensemble = new(1);

    [Fact]
    public void Paged_history_returns_each_change_once_and_in_order()
    {
        var client = new TestClient(_ensemble[1]).Connect();
        client.Create("/a", "one");
        client.Create("/other", "");
        client.Ask(OpCode.SetData, Frames.SetData("/a", "two"));
        client.Create("/a/below", "three");
        client.Ask(OpCode.Delete, Frames.PathVersion("/a/below"));

        List<string> reported = [];
        var (position, last) = (0L, long.MaxValue);
        while (position < last)
        {
            var page = Page.Read(client.Ask(OpCode.GetHistory, Frames.History("/a", isRecursive: true, after: position, max: 1)));
            Assert.True(page.Position > position);
            Assert.True(page.Changes.Count <= 1);
            (position, last) = (page.Position, page.Last);
            reported.AddRange(page.Changes);
        }

        Assert.Equal(["Create /a one", "SetData /a two", "Create /a/below three", "Delete /a/below "], reported);
    }

    [Theory]
    [InlineData(false, new[] { "Create /a 1" })]
    [InlineData(true, new[] { "Create /a 1", "Create /a/b 1" })]
    public void History_has_no_sibling_with_a_longer_name_and_children_only_on_request(
        bool isRecursive, string[] expected)
    {
        var client = new TestClient(_ensemble[1]).Connect();
        Array.ForEach(["/a", "/ab", "/a/b"], path => client.Create(path, "1"));

        Assert.Equal(expected, Page.Read(client.Ask(OpCode.GetHistory, Frames.History("/a", isRecursive))).Changes);
    }

    [Fact]
    public void History_hides_changes_of_nodes_that_the_client_may_not_read_now()
    {
        var owner = new TestClient(_ensemble[1]).Connect();
        owner.Ask(OpCode.Auth, Frames.Auth("digest", "bob:secret"));
        Assert.Equal(ErrorCode.Ok, owner.Error(OpCode.Create, Frames.Create("/secret", "value", acl: Frames.Acl(Permissions.All, "auth", ""))));

        var anonymous = new TestClient(_ensemble[1]).Connect();
        Assert.Equal(ErrorCode.NoAuth, anonymous.Error(OpCode.GetHistory, Frames.History("/secret")));
        Assert.Empty(Page.Read(anonymous.Ask(OpCode.GetHistory, Frames.History("/", isRecursive: true))).Changes);
        Assert.Equal(["Create /secret value"], Page.Read(owner.Ask(OpCode.GetHistory, Frames.History("/secret"))).Changes);
    }

    [Fact]
    public void Disconnected_clients_do_not_block_history_requests_of_other_clients()
    {
        var patient = new TestClient(_ensemble[1]).Connect();
        patient.Create("/a", "one");
        TestClient[] leaving = [.. Enumerable.Range(0, 5).Select(_ => new TestClient(_ensemble[1]).Connect())];
        foreach (var client in leaving)
        {
            client.Send(OpCode.GetHistory, Frames.History("/a"));
        }

        var asked = patient.Send(OpCode.GetHistory, Frames.History("/a"));
        foreach (var client in leaving)
        {
            client.Disconnect();
        }

        _ensemble.Run();
        Assert.Equal(["Create /a one"], Page.Read(Assert.Single(patient.Received, r => r.Xid == asked)).Changes);
    }

    [Fact]
    public void History_shows_the_creation_and_the_automatic_deletion_of_each_kind_of_node()
    {
        var client = new TestClient(_ensemble[1]).Connect(40_000);
        client.Ask(OpCode.CreateContainer, Frames.Create("/c", "1", flags: 4));
        client.Ask(OpCode.Create2, Frames.Create("/c/n", "2"));
        client.Ask(OpCode.CreateTtl, Frames.Create("/c/t", "3", flags: 5, ttl: 1));
        client.Ask(OpCode.Delete, Frames.PathVersion("/c/n"));
        _ensemble.Advance(130_000);

        var reply = new TestClient(_ensemble[1]).Connect().Ask(OpCode.GetHistory, Frames.History("/c", true));

        Assert.Equal(
            ["Create /c 1", "Create /c/n 2", "Create /c/t 3", "Delete /c/n ", "Delete /c/t ", "Delete /c "],
            Page.Read(reply).Changes);
    }

    [Theory]
    [InlineData(64, 0, true)]
    [InlineData(65, 0, false)]
    [InlineData(2, 30, true)]
    [InlineData(2, 40, false)]
    public void Former_name_is_hidden_if_its_ancestors_have_too_many_ACLs_to_examine(
        int depth, int changes, bool isVisible)
    {
        var client = new TestClient(_ensemble[1]).Connect();
        var parent = Enumerable.Range(1, depth - 1).Aggregate("", (path, _) => client.Create($"{path}/a"));
        foreach (var bits in Enumerable.Range(0, changes).Select(i => 8 + (i % 2)))
        {
            client.Ask(OpCode.SetAcl, Frames.SetAcl(parent, Frames.Acl(Permissions.All, "ip", $"10.0.0.0/{bits}")));
        }

        var caller = new Visibility(Credentials.OfAddress(IPAddress.Parse("10.0.0.1")));

        Assert.Equal(isVisible, caller.MaySeeName(_ensemble[1].State, Encoding.UTF8.GetBytes($"{parent}/former")));
    }

    private sealed record Page(long Position, long Last, IReadOnlyList<string> Changes)
    {
        public static Page Read(Reply reply)
        {
            Assert.Equal(ErrorCode.Ok, reply.Error);
            var reader = new JuteReader(reply.Body);
            reader.ReadLong();
            var (position, last) = (reader.ReadLong(), reader.ReadLong());
            var changes = new string[reader.ReadInt()];
            for (var i = 0; i < changes.Length; i++)
            {
                reader.ReadLong();
                reader.ReadLong();
                reader.ReadLong();
                var type = (OpCode)reader.ReadInt();
                changes[i] = $"{type} {reader.ReadString()} {Encoding.UTF8.GetString(reader.ReadBuffer())}";
                reader.ReadInt();
                AclVector.Read(ref reader);
                reader.ReadInt();
                reader.ReadLong();
            }

            return new Page(position, last, changes);
        }
    }
}
