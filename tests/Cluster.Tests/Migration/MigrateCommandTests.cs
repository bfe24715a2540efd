using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Migration;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Migration;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Migration;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Migration;

/// <summary>Tests those <c>gk migrate</c> commands that need no real ZooKeeper.</summary>
public sealed class MigrateCommandTests(MigrateCommandTests.Servers servers) : IClassFixture<MigrateCommandTests.Servers>
{
    private const int SessionTimeout = 2_000;

    [Fact]
    public Task Clients_get_the_passwords_of_ZooKeeper_only_if_all_servers_know_them_and_finally_only_their_own() =>
        servers.RepeatIfStalledAsync(async () =>
    {
        await servers.Cluster.StopAsync(3);
        var refused = await servers.GkAsync("migrate", "back");
        Assert.Equal(1, refused.Code);
        Assert.Contains("nothing was changed: server 3 may not know", refused.Error, StringComparison.Ordinal);

        await servers.Cluster.StartAsync(3);
        await servers.Cluster.WaitForFullMeshAsync();
        await Eventually.Is(async () => (await servers.GkAsync("tx", "list")).Code == 0, "a complete list of transactions");
        const string Transaction = "00000000-0000-0000-0000-000000000001";
        Assert.Equal(0, (await servers.GkAsync("create", "--parents", "/grainkeeper/transactions/" + Transaction)).Code);
        Assert.Contains($"nothing was changed: programs cannot finish transactions over their databases at ZooKeeper, and {Transaction} is in progress", (await servers.GkAsync("migrate", "back")).Error, StringComparison.Ordinal);
        Assert.Equal(0, (await servers.GkAsync("delete", "/grainkeeper/transactions/" + Transaction)).Code);
        Assert.Equal((0, string.Empty), await servers.GkAsync("migrate", "back") is var prepared ? (prepared.Code, prepared.Error) : default);
        Assert.Equal("issue ZooKeeper's session passwords\n", (await servers.GkAsync("get", "/zookeeper/trees")).Output);
        var undone = await servers.GkAsync("migrate", "back", "--undo");
        Assert.Equal((0, "gk: waiting 2 s, the longest session timeout, until ZooKeeper's passwords can be refused\n"), (undone.Code, undone.Error));
        Assert.Equal("\n", (await servers.GkAsync("get", "/zookeeper/trees")).Output);
    });

    [Fact]
    public void Way_back_is_refused_while_the_list_of_transactions_is_incomplete()
    {
        var complete = new TransactionList([], new Dictionary<int, string>());

        Assert.Null(MigrateBackCommand.FindObstacle(complete));
        Assert.Equal(
            "server 2 did not list them (no answer within 3 s). Repeat the command when 'gk tx list' succeeds",
            MigrateBackCommand.FindObstacle(complete with { Problems = new Dictionary<int, string> { [2] = "no answer within 3 s" } }));
        Assert.Equal(
            "those of tree 'orders' are unknown while it has no leader. Repeat the command when 'gk tx list' succeeds",
            MigrateBackCommand.FindObstacle(complete with { Leaderless = [new TreeStanding("orders", Server: 1, Leader: 0, LeaderlessFor: 500, LastLogged: 7, IsLoading: false)] }));
    }

    [Fact]
    public void Way_back_waits_for_servers_that_do_not_answer_and_for_a_leader()
    {
        var leader = new ServerStatus { Tree = "root", Server = 1, Role = ServerRole.Leading, Phase = ServerPhase.Broadcast, LastCommitted = 7, Sessions = 2, Connections = 1 };
        var follower = leader with { Server = 2, Role = ServerRole.Following };
        var loading = new ServerStatus { Tree = "root", Server = 3 };

        Assert.Equal([true, true, false], new[] { null, leader, loading }.Select(s => MigrateBackCommand.MayLack(s, 8, needsAnswer: true)));
        Assert.Equal([false, false, false], new[] { null, leader, loading }.Select(s => MigrateBackCommand.MayLack(s, 7, needsAnswer: false)));
        Assert.True(MigrateBackCommand.AreAllConnected([leader, follower, loading]));
        Assert.False(MigrateBackCommand.AreAllConnected([leader, loading]));
        Assert.False(MigrateBackCommand.AreAllConnected([loading]));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public Task Way_back_is_prepared_although_clients_die_all_the_time_and_a_repetition_disconnects_nobody() =>
        servers.RepeatIfStalledAsync(async () =>
    {
        // At least one session has no connection when the command begins. Further clients disconnect while it runs.
        await Eventually.Is(
            async () =>
            {
                await DieAsync();
                return await servers.Cluster[1].StatusAsync() is var status && status.Sessions > status.Connections;
            },
            "a session without a connection");
        var preparing = servers.GkAsync("migrate", "back");
        while (await Task.WhenAny(preparing, Task.Delay(SessionTimeout / 10)) != preparing)
        {
            await DieAsync();
        }

        Assert.Equal((0, string.Empty), await preparing is var prepared ? (prepared.Code, prepared.Error) : default);

        var before = await servers.GkAsync("stat", "/zookeeper/trees");
        Assert.Equal(0, (await servers.GkAsync("migrate", "back")).Code);
        Assert.Equal(before, await servers.GkAsync("stat", "/zookeeper/trees"));
    });

    [Fact]
    public Task Check_names_the_client_ports_of_all_servers_although_no_server_line_has_them() =>
        servers.RepeatIfStalledAsync(async () =>
    {
        var ports = LoopbackPorts.Take(6);
        using var zooKeeper = new FakeZooKeeper(new Dictionary<string, FakeNode>
        {
            ["/zookeeper"] = new(),
            ["/zookeeper/config"] = new($"server.1=127.0.0.1:{ports[0]}:{ports[1]}:participant;0.0.0.0:{ports[2]}\nserver.2=127.0.0.1:{ports[3]}:{ports[4]}:participant;{ports[5]}\nversion=0"),
        });
        var (code, output, _) = await servers.GkAsync("migrate", "check", zooKeeper.Address, "--quick");
        Assert.Equal(0, code);
        Assert.Contains("warning  no server accepts observers from this machine on its quorum port", output, StringComparison.Ordinal);
        Assert.Contains("new server 1 shortens session timeouts to 2000 ms: set maxSessionTimeout=15000 as in ZooKeeper", output, StringComparison.Ordinal);
        Assert.EndsWith($": {zooKeeper.Address},127.0.0.1:{ports[2]},127.0.0.1:{ports[5]},{string.Join(',', servers.ClientPorts.Select(p => $"127.0.0.1:{p}"))}\n", output, StringComparison.Ordinal);
        Assert.DoesNotContain("clientPort", output, StringComparison.Ordinal);
    });

    [Fact]
    public async Task Commands_without_the_password_of_the_administrator_name_the_reason()
    {
        var (code, output, error) = await Gk.RunAsync(servers.Cluster.Address("migrate", "switch", "--stopped", "--yes"));
        Assert.Equal((1, string.Empty), (code, output));
        Assert.StartsWith("gk: no new server reports its state; server 1: only the administrator may do this", error, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Switch_after_an_earlier_move_fails_while_ZooKeeper_serves_again()
    {
        using var zooKeeper = new FakeZooKeeper(new Dictionary<string, FakeNode>());
        await using var cluster = new MiniCluster(1, Servers.Configure, withGrains: true);
        await cluster.StartAsync(1);
        var record = new MigrationRecord
        {
            Number = 2,
            State = MigrationStage.Completed,
            HasEnded = true,
            Copy = 0xabc,
            Source = [zooKeeper.Address],
            SourceIds = new Dictionary<int,
            int> { [1] = 254 },
            EpochOffset = 1_000_000,
        };
        await cluster[1].Services.GetRequiredService<MigrationManager>().ExchangeAsync(record.Encode());
        string[] command = ["--auth", Servers.Administrator, "migrate", "switch", "--yes"];
        Assert.Equal(
            (1, string.Empty, $"gk: nothing was changed: an earlier move is complete, but ZooKeeper serves at {zooKeeper.Address}. To move again, use 'gk migrate follow' first\n"), await Gk.RunAsync(cluster.Address(command)));

        zooKeeper.Dispose();
        var (code, output, _) = await Gk.RunAsync(cluster.Address(command));
        Assert.Equal(0, code);
        Assert.StartsWith("complete: serving without ZooKeeper at 0x", output, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Switch_changes_nothing_if_a_server_cannot_join_ZooKeeper()
    {
        using var leader = new ZooKeeperQuorumPort();
        using var zooKeeper = new FakeZooKeeper(new Dictionary<string, FakeNode> { ["/zookeeper"] = new(), ["/zookeeper/config"] = new(leader.Servers) });
        await using var cluster = new MiniCluster(1, Servers.Configure, withGrains: true);
        await cluster.StartAsync(1);
        Task<(int Code, string Output, string Error)> GkAsync(params string[] args) => Gk.RunAsync(cluster.Address(["--auth", Servers.Administrator, "migrate", .. args]));
        var result = await GkAsync("follow", zooKeeper.Address);
        Assert.Equal((0, "following 127.0.0.1 at 0x500000003, 0 transactions behind\n", string.Empty), result);

        // On a busy machine, the command may end before the server has tried to join, or because another answer takes too long.
        await Eventually.Is(
            async () => (result = await GkAsync("switch", "--yes", "--timeout", "2")).Error.EndsWith("gk: nothing has changed: ZooKeeper serves, and the new servers follow it\n", StringComparison.Ordinal)
                && leader.Followers > 0,
            () => $"{result}\n{leader.Followers} attempts to join\n{cluster[1].Log}");
        Assert.Equal((1, string.Empty), (result.Code, result.Output));
        Assert.Contains("gk: server 1 could not join ZooKeeper's ensemble: its log names the reason\n", result.Error, StringComparison.Ordinal);
        Assert.Equal(MigrationStage.Following, cluster[1].Services.GetRequiredService<MigrationStore>().Record?.State);
        await Eventually.Is(async () => (result = await GkAsync("status")).Code == 0, () => $"{result}");
    }

    [Fact]
    public async Task Check_reads_only_a_part_of_a_large_tree()
    {
        using var zooKeeper = new FakeZooKeeper(new Dictionary<string, FakeNode> { ["/a"] = new(), ["/b"] = new() });
        await using var connection = await MigrationSource.Parse(zooKeeper.Address, null).ConnectAsync(default);
        Assert.Equal((1L, true), await TreeSurvey.RunAsync(connection, 1, (_, _) => { }, default) is var part ? (part.Nodes, part.IsSample) : default);
        Assert.Equal((3L, false), await TreeSurvey.RunAsync(connection, long.MaxValue, (_, _) => { }, default) is var all ? (all.Nodes, all.IsSample) : default);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Wait_for_a_server_that_cannot_follow_ends_although_ZooKeeper_gets_writes(bool isCopying)
    {
        var zxid = 0;
        Task<MigrationProgress> ReadAsync() => Task.FromResult(Progress(new MigrationStatus { Server = 1, Votes = true, State = MigrationState.Connecting, LastZxid = ++zxid }));

        // On a busy machine the wait can time out before it has read the progress twice. It is then repeated with a longer timeout.
        for (var timeout = TimeSpan.FromMilliseconds(300); zxid < 2; timeout *= 2)
        {
            zxid = 0;
            Assert.False((await WaitAsync(ReadAsync, timeout, isCopying)).IsReached);
        }
    }

    [Fact]
    public async Task Wait_for_the_first_copy_ends_if_each_attempt_fails_after_the_same_nodes()
    {
        var polls = 0;
        Task<MigrationProgress> ReadAsync() => Task.FromResult(Progress(
            new MigrationStatus { Server = 1, Votes = true, State = ++polls % 3 == 0 ? MigrationState.Connecting : MigrationState.Copying, Nodes = polls % 3 }));
        Assert.False((await WaitAsync(ReadAsync, TimeSpan.FromMilliseconds(300), isCopying: true)).IsReached);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Wait_for_the_first_copy_lasts_as_long_as_nodes_arrive()
    {
        var polls = 0;
        Task<MigrationProgress> ReadAsync() => Task.FromResult(Progress(
            new MigrationStatus { Server = 1, Votes = true, State = ++polls < 6 ? MigrationState.Copying : MigrationState.Following, Nodes = polls }));
        Assert.True((await WaitAsync(ReadAsync, TimeSpan.FromMilliseconds(1), isCopying: true)).IsReached);
    }

    [Theory]
    [InlineData(4, 60_000, 3)]
    [InlineData(int.MaxValue, 1, 2)]
    [Trait("Tier", "Full")]
    public async Task Wait_for_the_first_copy_includes_a_server_that_stops_answering_until_the_timeout(
        int answersAgainAt, int timeout, int followers)
    {
        var polls = 0;

        var (progress, isReached) = await WaitAsync(ReadAsync, TimeSpan.FromMilliseconds(timeout), isCopying: true);

        Assert.True(isReached);
        Assert.Equal(Enumerable.Repeat(MigrationState.Following, followers), progress.Answers.Select(s => s.State));

        Task<MigrationProgress> ReadAsync()
        {
            var state = ++polls == 1 ? MigrationState.Copying : MigrationState.Following;
            var status = new MigrationStatus { Votes = true, State = state, Nodes = 1 };
            var isSilent = polls > 1 && polls < answersAgainAt;
            return Task.FromResult(new MigrationProgress(
            [
                (new(1, false), status with { Server = 1 }, null),
                (new(2, false), status with { Server = 2 }, null),
                (new(3, false), isSilent ? null : status with { Server = 3 }, isSilent ? "no answer" : null),
            ]));
        }
    }

    [Fact]
    public async Task Nodes_that_ZooKeeper_does_not_show_are_no_difference_but_need_other_credentials()
    {
        using var source = new FakeZooKeeper(new Dictionary<string, FakeNode> { ["/guarded"] = new(Error: -102) });
        using var copy = new FakeZooKeeper(new Dictionary<string, FakeNode> { ["/guarded"] = new() });
        await using var from = await MigrationSource.Parse(source.Address, null).ConnectAsync(default);
        await using var to = await MigrationSource.Parse(copy.Address, null).ConnectAsync(default);
        var error = await Assert.ThrowsAsync<IOException>(() => new TreeComparison(from, to).RunAsync((_, _) => { }, default));
        Assert.Equal("/guarded cannot be read at ZooKeeper with these credentials: use --source-auth", error.Message);
    }

    [Fact]
    public async Task Comparison_fails_if_a_node_differs_on_a_server_that_stays_behind()
    {
        using var source = new FakeZooKeeper(new Dictionary<string, FakeNode> { ["/a"] = new("new") }) { Zxid = 9 };
        using var copy = new FakeZooKeeper(new Dictionary<string, FakeNode> { ["/a"] = new("old") }) { Zxid = 8 };
        await using var from = await MigrationSource.Parse(source.Address, null).ConnectAsync(default);
        await using var to = await MigrationSource.Parse(copy.Address, null).ConnectAsync(default);
        var error = await Assert.ThrowsAsync<IOException>(() => new TreeComparison(from, to) { MaxLag = TimeSpan.Zero }.RunAsync((_, _) => { }, default));
        Assert.StartsWith("/a differs on a server that is more than 0 s behind ZooKeeper", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Comparison_keeps_its_session_at_ZooKeeper_active_while_it_waits_for_a_server_that_is_behind()
    {
        using var source = new FakeZooKeeper(new Dictionary<string, FakeNode> { ["/a"] = new("new") }) { Zxid = 9 };
        using var copy = new FakeZooKeeper(new Dictionary<string, FakeNode> { ["/a"] = new("old") }) { Zxid = 8 };
        var reads = new List<string>();
        source.DataRequested = path => reads.Add("source " + path);
        copy.DataRequested = path =>
        {
            // The server catches up before its fourth reply for the node.
            reads.Add("copy " + path);
            copy.Zxid = reads.Count(r => r == "copy /a") < 4 ? 8 : 9;
        };
        await using var from = await MigrationSource.Parse(source.Address, null).ConnectAsync(default);
        await using var to = await MigrationSource.Parse(copy.Address, null).ConnectAsync(default);
        var comparison = new TreeComparison(from, to);

        await comparison.RunAsync((_, _) => { }, default);

        Assert.Equal(["source /a", "copy /a", "source /a", "copy /a", "source /a", "copy /a", "source /a", "copy /a", "source /a"], reads.Where(r => r.EndsWith("/a", StringComparison.Ordinal)));
        Assert.Equal(["/a: data"], comparison.Differences);
    }

    private static MigrationProgress Progress(MigrationStatus status) => new([(new ServerDescription(status.Server, false), status, null)]);

    private static Task<(MigrationProgress Progress, bool IsReached)> WaitAsync(Func<Task<MigrationProgress>> read, TimeSpan timeout, bool isCopying) => MigrationProgress.WaitAsync(
        read, new Terminal(() => new MemoryStream(), new MemoryStream(), TextWriter.Null, Interactive: false), p => p.HasReached(MigrationState.Following), timeout, default, isCopying: isCopying);

    /// <summary>Opens a session whose client disconnects at once.</summary>
    private async Task DieAsync()
    {
        using var client = new TcpClient();
        await client.ConnectAsync(IPAddress.Loopback, servers.ClientPorts[0]);
        try
        {
            await client.GetStream().WriteAsync(new IndependentJuteWriter().Bytes(new IndependentJuteWriter().Int(0).Long(0).Int(SessionTimeout).Long(0).Bytes(new byte[16]).Bool(false).ToArray()).ToArray());
            await client.GetStream().ReadExactlyAsync(new byte[sizeof(int)]);
        }
        catch (IOException)
        {
            // The server disconnects all clients when it changes the passwords of their sessions.
        }
    }

    /// <summary>Three servers that have a client port, which their server lines do not contain.</summary>
    public sealed class Servers : IAsyncLifetime
    {
        internal const string Administrator = "digest:super:of the trees";

        internal MiniCluster Cluster { get; private set; } = null!;

        internal int[] ClientPorts { get; } = LoopbackPorts.Take(3);

        public async Task InitializeAsync()
        {
            Cluster = new MiniCluster(3, c => Configure(c) with { Clients = new ClientSettings { AdminPort = null, ClientPort = ClientPorts[c.Self.Value - 1], ClientAddress = "127.0.0.1" } }, withGrains: true);
            await Cluster.StartAsync(1, 2, 3);
            await Cluster.WaitForFullMeshAsync();
        }

        public async Task DisposeAsync() => await Cluster.DisposeAsync();

        /// <summary>Runs a test with sessions that a stall may end. A repetition gets new servers.</summary>
        internal Task RepeatIfStalledAsync(Func<Task> test)
        {
            var attempts = 0;
            return StallMeter.RepeatIfStalledAsync(async () =>
            {
                if (attempts++ > 0)
                {
                    await DisposeAsync();
                    await InitializeAsync();
                }

                await test();
            });
        }

        internal static ServerConfiguration Configure(ServerConfiguration configuration) => configuration with
        {
            Replica = configuration.Replica with { SuperDigest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=", MinSessionTimeout = SessionTimeout, MaxSessionTimeout = SessionTimeout },
        };

        internal Task<(int Code, string Output, string Error)> GkAsync(params string[] args) => Gk.RunAsync(Cluster.Address(["--auth", Administrator, .. args]));
    }
}
