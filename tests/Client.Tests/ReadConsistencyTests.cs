using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests;

/// <summary>The answers to reads with each consistency, with and without a quorum.</summary>
public sealed class ReadConsistencyTests
{
    private const int Port = 1;

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Only_linearizable_reads_request_confirmation_and_all_reads_report_their_source()
    {
        var replica = new LoopbackReplica();

        // The locks of other tests in an ensemble of the same name would make a read linearizable.
        var options = LoopbackReplica.Options("one:1") with { ClusterId = nameof(ReadConsistencyTests) };
        await using var client = await replica.ConnectAsync(options);
        await client.CreateAsync("/a", "x"u8.ToArray());
        List<(OpCode Type, bool IsLinearizable)> asked = [];
        replica.OnFrames = batch => Note(batch, asked);
        foreach (var consistency in new ReadConsistency?[] { null, ReadConsistency.Eventual, ReadConsistency.Sequential, ReadConsistency.Linearizable })
        {
            var data = await client.GetDataAsync("/a", consistency: consistency);
            var stat = await client.GetStatAsync("/a", consistency: consistency);
            var missing = await client.GetStatAsync("/b", consistency: consistency);
            var children = await client.GetChildrenAsync("/", consistency: consistency);
            var acl = await client.GetAclAsync("/a", consistency: consistency);
            var node = await client.GetNodeAsync("/a", consistency: consistency);
            Assert.Equal("x", Encoding.UTF8.GetString(data.Data.Span));
            Assert.Equal((1, 0L, null), (stat.Stat!.Value.DataLength, stat.Stat.Value.EphemeralOwner, missing.Stat));
            Assert.Equal(["a", "zookeeper"], children.Names.Order(StringComparer.Ordinal));
            Assert.NotNull(await client.ExistsAsync("/a", consistency: consistency));
            Assert.Equal(0, await client.GetAllChildrenNumberAsync("/a", consistency: consistency));
            Assert.Equal(("x", stat.Stat!.Value), (Encoding.UTF8.GetString(node.Data.Span), node.Stat));
            Assert.All([data.Source, stat.Source, missing.Source, children.Source, acl.Source, node.Source], s => Assert.Equal(new ReadSource(Port, client.LastZxid, false), s));
        }

        OpCode[] each = [OpCode.GetData, OpCode.Exists, OpCode.Exists, OpCode.GetChildren2, OpCode.GetAcl, OpCode.GetNode, OpCode.Exists, OpCode.GetAllChildrenNumber];
        Assert.Equal([.. each.Select(t => (t, false)), .. each.Select(t => (t, false)), .. each.Select(t => (t, false)), .. each.Select(t => (t, true))], asked);
        await replica.StopAsync();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Without_quorum_only_eventual_reads_succeed_and_other_requests_wait()
    {
        var replica = new LoopbackReplica(readOnlyMode: true);
        await using var client = await replica.ConnectAsync(LoopbackReplica.Options("one:1"));
        await client.AddAuthAsync("digest", "alice:secret"u8.ToArray());
        await client.CreateAsync("/mine", "old"u8.ToArray(), acl: new AclList([new AclEntry(Permissions.All, "auth", string.Empty)]));
        await client.CreateAsync("/e", mode: CreateMode.Ephemeral);
        var (session, seen) = (client.SessionId, client.LastZxid);
        replica.LoseQuorum();
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss of the server");

        var write = client.SetDataAsync("/mine", "new"u8.ToArray());
        var linearizable = client.GetDataAsync("/mine", consistency: ReadConsistency.Linearizable);
        var sequential = client.GetDataAsync("/mine");
        var watched = new TaskCompletionSource<WatchEvent>(TaskCreationOptions.RunContinuationsAsynchronously);
        for (var i = 0; i < 3; i++)
        {
            var old = await client.GetDataAsync("/mine", i == 2 ? watched.SetResult : null, ReadConsistency.Eventual).WaitAsync(TimeSpan.FromSeconds(30));
            Assert.Equal(("old", new ReadSource(Port, seen, true)), (Encoding.UTF8.GetString(old.Data.Span), old.Source));
        }

        Assert.False(write.IsCompleted || linearizable.IsCompleted || sequential.IsCompleted);
        Assert.Equal((ClientState.Connecting, session, seen), (client.State, client.SessionId, client.LastZxid));

        replica.RegainQuorum();
        Assert.Equal(1, (await write).Version);
        foreach (var node in new[] { await linearizable, await sequential, await client.GetDataAsync("/mine", consistency: ReadConsistency.Eventual) })
        {
            Assert.Equal(("new", false), (Encoding.UTF8.GetString(node.Data.Span), node.Source.WithoutQuorum));
        }

        Assert.Equal("/mine", (await watched.Task.WaitAsync(TimeSpan.FromSeconds(30))).Path);
        Assert.Equal(session, client.SessionId);
        Assert.Equal(session, (await client.ExistsAsync("/e"))!.Value.EphemeralOwner);
        await replica.StopAsync();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Without_quorum_eventual_reads_fail_if_read_only_mode_is_disabled()
    {
        var replica = new LoopbackReplica();
        await using var client = await replica.ConnectAsync(LoopbackReplica.Options("one:1") with { QueueTimeout = TimeSpan.FromMilliseconds(500) });
        await client.CreateAsync("/a");
        replica.LoseQuorum();
        await Assert.ThrowsAsync<ConnectionLossException>(() => client.GetDataAsync("/a", consistency: ReadConsistency.Eventual));
        await replica.StopAsync();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Only_clients_with_eventual_reads_can_connect_without_quorum()
    {
        var replica = new LoopbackReplica(readOnlyMode: true);
        await using (var writer = await replica.ConnectAsync(LoopbackReplica.Options("one:1")))
        {
            await writer.CreateAsync("/a", "x"u8.ToArray());
        }

        replica.LoseQuorum();
        var options = LoopbackReplica.Options("one:1") with { AttemptTimeout = TimeSpan.FromSeconds(1), ConnectTimeout = TimeSpan.FromSeconds(1) };
        await Assert.ThrowsAsync<ConnectionLossException>(() => replica.ConnectAsync(options));

        await using var client = await replica.ConnectAsync(options with { ConnectTimeout = TimeSpan.FromSeconds(30), ReadConsistency = ReadConsistency.Eventual });
        var node = await client.GetDataAsync("/a");
        Assert.Equal(("x", true), (Encoding.UTF8.GetString(node.Data.Span), node.Source.WithoutQuorum));
        Assert.Equal(0, client.SessionId);

        replica.RegainQuorum();
        Assert.Equal(1, (await client.SetDataAsync("/a", "y"u8.ToArray())).Version);
        Assert.NotEqual(0, client.SessionId);
        node = await client.GetDataAsync("/a");
        Assert.Equal(("y", false), (Encoding.UTF8.GetString(node.Data.Span), node.Source.WithoutQuorum));
        await replica.StopAsync();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Recipes_of_an_eventual_client_read_nothing_from_a_server_without_quorum()
    {
        var replica = new LoopbackReplica(readOnlyMode: true);
        await using var client = await replica.ConnectAsync(
            LoopbackReplica.Options("one:1") with { ReadConsistency = ReadConsistency.Eventual });
        var (counter, election) = (new DistributedCounter(client, "/count"), new LeaderElection(client, "/leader"));
        await counter.AddAsync(5);
        await using var leadership = await election.CampaignAsync("old"u8.ToArray());
        replica.LoseQuorum();
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss of the server");

        var writes = Task.WhenAll(client.DeleteAsync("/count"), client.DeleteAsync(leadership.Path));
        var (count, leader) = (counter.GetAsync(), election.GetLeaderNameAsync());
        var barrier = new DistributedBarrier(client, "/open").WaitAsync();
        var instances = new ServiceDirectory(client, "/services").FindAsync("mail");
        for (var i = 0; i < 5; i++)
        {
            Assert.True((await client.GetDataAsync("/count")).Source.WithoutQuorum);
        }

        Task[] calls = [writes, count, leader, barrier, instances];
        Assert.DoesNotContain(calls, call => call.IsCompleted);
        replica.RegainQuorum();
        await Task.WhenAll(calls);
        Assert.Equal((0, null), (await count, await leader));
        await leadership.DisposeAsync();
        await replica.StopAsync();
    }

    [Fact]
    public void Undefined_ReadConsistency_value_is_rejected() =>
        Assert.Contains("ReadConsistency is 7", Assert.Throws<ArgumentException>(() => (LoopbackReplica.Options() with { ReadConsistency = (ReadConsistency)7 }).Validate()).Message, StringComparison.Ordinal);

    [Fact]
    public void Hosted_client_uses_the_read_consistency_of_its_settings() => Assert.Equal(
        [ReadConsistency.Sequential, ReadConsistency.Linearizable],
        [
            new GrainKeeperClientSettings { Servers = "one:1" }.ToOptions().ReadConsistency,
            new GrainKeeperClientSettings { Servers = "one:1", ReadConsistency = ReadConsistency.Linearizable }.ToOptions().ReadConsistency,
        ]);

    private static bool Note(byte[] batch, List<(OpCode, bool)> asked)
    {
        ReadOnlyMemory<byte> rest = batch;
        while (FrameWriter.TryRead(ref rest, out var frame))
        {
            if (BinaryPrimitives.ReadInt32BigEndian(frame.Span) > 0)
            {
                var reader = new JuteReader(frame.Span);
                var (_, type, isLinearizable) = RequestHeader.Read(ref reader);
                asked.Add((type, isLinearizable));
            }
        }

        return true;
    }
}
