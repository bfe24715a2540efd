using System.Numerics;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests <c>gk init</c>, <c>gk recover</c> and readiness on running servers with two trees.</summary>
public sealed class RecoverCommandTests
{
    private static readonly string[] Administrator = ["--auth", "digest:super:of the trees"];

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Servers_with_explicit_founding_found_and_accept_a_loss_only_at_the_operators_order()
    {
        await using var cluster = await StartAsync(isExplicit: true);
        var secret = Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "copy of the secret");
        await File.WriteAllTextAsync(secret, "the secret of other servers");
        await ExpectAsync(cluster, 1, "only the administrator", "init", "--secret-file", secret);
        await File.WriteAllBytesAsync(secret, [.. MiniCluster.Secret.Span, (byte)'\n']);
        await ExpectAsync(cluster, 0, "is founded", "init", "--secret-file", secret);
        await ExpectAsync(cluster, 0, "nothing was changed", "init");
        await FillAsync(cluster, "/kept");
        await ExpectAsync(cluster, 0, "No recovery is needed", "recover");

        // Only server 1 keeps the second tree, and only that server stays ready.
        await cluster.KillAsync(2);
        await cluster.KillAsync(3);
        Directory.Delete(Orders(cluster, 2), recursive: true);
        await File.WriteAllTextAsync(Path.Combine(Orders(cluster, 3), "acceptedEpoch"), "noise");
        await cluster.StartAsync(2, 3);
        const string Lacks = "this server needs the data of tree orders from server 1";
        await WaitForReadinessAsync(cluster, null, Lacks, Lacks);
        await WaitForAdviceAsync();
        await cluster.WaitForFullMeshAsync();
        await ExpectAsync(cluster, 0, "orders (damaged on server 3; incomplete on server 2)", "status");

        await EmptyAsync(cluster, 2);
        await cluster.KillAsync(3);
        await cluster.StartAsync(2);
        await cluster.WaitForFullMeshAsync();
        await ExpectAsync(cluster, 1, "the ensemble is not new", ["init", .. Administrator]);
        await ExpectAsync(cluster, 2, "that only server 2, 3 had", ["recover", .. Administrator]);
        await ExpectAsync(cluster, 1, "only the administrator", "recover", "--yes");
        await ExpectAsync(cluster, 2, "ALL OTHER TREES are set aside", "recover", "--from", "2");
        await ExpectAsync(cluster, 2, "Tree orders of server 1 is SET ASIDE", "recover", "--from", "2");
        await ExpectAsync(cluster, 2, "Keep the lost machines OFF", "recover");
        await ExpectAsync(cluster, 2, "needs a whole token", "recover", "--above", "1000000");
        await StallMeter.RepeatIfStalledAsync(() =>
            ExpectAsync(cluster, 1, "server 3 does not answer", "recover", "-y", "--new-servers", "--timeout", "1"));
        string[] above = ["--above", $"{1_000_000L << 32}"];
        await ExpectAsync(cluster, 0, "serve: root, orders", ["recover", "--yes", .. above, .. Administrator]);
        await ExpectAsync(cluster, 1, "run 'gk raise-epoch --above", "recover", "--above", $"{1L << 60}");
        Assert.Equal(["kept", "zookeeper"], await cluster.ChildrenAsync(2, "/", "orders"));
        Assert.Equal(["lineage"], await cluster.ChildrenAsync(2, "/zookeeper/config", "orders"));
        await WaitForReadinessAsync(cluster, null, null);

        Task WaitForAdviceAsync() => Eventually.Is(
            async () => await ActivatorUtilities.CreateInstance<HealthProbe>(cluster[2].Services).CheckServerAsync()
                is { Name: "without a quorum", Reason: var reason }
                && reason.Contains("tree orders", StringComparison.Ordinal)
                && reason.Contains("'gk recover'", StringComparison.Ordinal),
            "the advice of /readyz");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Old_copy_beside_empty_servers_waits_and_says_how_to_get_a_secret()
    {
        await using var cluster = await Ensemble.StartAsync(3, c =>
        {
            var derived = EnsembleSecret.Derive(c.ClusterId);
            return c with { Secret = derived, Replica = c.Replica with { Secret = derived, SuperDigest = null } };
        });
        await ExpectAsync(cluster, 0, "/kept", "create", "/kept");
        await cluster.WaitUntilSynchronizedAsync();
        await EmptyAsync(cluster, 2);
        await EmptyAsync(cluster, 3);
        await cluster.StartAsync(2);
        await cluster.WaitForFullMeshAsync();
        await cluster.StartAsync(3);

        var reason = string.Empty;
        await Eventually.Is(
            async () => (reason = (await Gk.RunAsync(cluster.Address("status"))).Error).Contains(
                "server 2, 3 has no data and may have lost writes: mount its volume", StringComparison.Ordinal),
            () => reason,
            Ensemble.TimeoutMilliseconds);
        Assert.Contains("set secretFile on each", reason, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Damaged_observer_that_alone_has_data_is_named_and_its_copy_continues_on_a_voter()
    {
        await using var cluster = await Ensemble.StartAsync(2, c => Configure(c, isExplicit: true).WithObserver(2));
        await ExpectAsync(cluster, 0, "is founded", ["init", .. Administrator]);
        await FillAsync(cluster, "/kept");
        await cluster.StopAsync(2);
        await cluster.KillAsync(1);
        Directory.Delete(Orders(cluster, 1), recursive: true);
        await File.WriteAllTextAsync(Path.Combine(Orders(cluster, 2), "acceptedEpoch"), "noise");
        await cluster.StartAsync(1, 2);
        await cluster.WaitForFullMeshAsync();

        await ExpectAsync(cluster, 1, "has later writes on server 2", ["recover", "--yes", .. Administrator]);
        await ExpectAsync(cluster, 2, "An observer has the best copy", "--tree", "orders", "recover", "--from", "1");

        await cluster.StopAsync(2);
        await cluster.StopAsync(1);
        FilesOf(1).ForEach(File.Delete);
        FilesOf(2).ForEach(file => File.Copy(file, Path.Combine(Orders(cluster, 1), Path.GetFileName(file))));
        await cluster.StartAsync(1, 2);
        await cluster.WaitForFullMeshAsync();
        await ExpectAsync(cluster, 0, "serve: root, orders", ["recover", "--restored", "--yes", .. Administrator]);
        Assert.Equal(["kept", "zookeeper"], await cluster.ChildrenAsync(1, "/", "orders"));

        List<string> FilesOf(int server) =>
            [.. Directory.GetFiles(Orders(cluster, server)).Where(file => Path.GetFileName(file) != "server")];
    }

    [Fact]
    public async Task Operator_chooses_the_history_of_a_minority_and_its_damaged_tree_is_salvaged()
    {
        await using var cluster = await StartAsync(isExplicit: false);
        await FillAsync(cluster, "/old");
        await cluster.KillAsync(1);
        await File.WriteAllTextAsync(Path.Combine(Orders(cluster, 1), "acceptedEpoch"), "noise");
        await EmptyAsync(cluster, 2);
        await EmptyAsync(cluster, 3);
        await cluster.StartAsync(2, 3);
        await ExpectAsync(cluster, 0, "/new", "create", "/new");
        await cluster.StartAsync(1);
        await cluster.WaitForFullMeshAsync();

        await ExpectAsync(cluster, 1, "has two histories", ["recover", "--yes", .. Administrator]);
        await ExpectAsync(cluster, 1, "add --tree root --from 1", ["recover", "--yes", .. Administrator]);
        await ExpectAsync(cluster, 1, "has two histories", "status");
        await Eventually.Is(
            () => Task.FromResult(ConditionOfFirst() == ReplicaCondition.Foreign),
            () => "server 1 does not stop",
            Ensemble.TimeoutMilliseconds);
        await cluster.KillAsync(1);
        await cluster.KillAsync(2);
        await cluster.KillAsync(3);
        await cluster.StartAsync(1);
        await Eventually.Is(
            () => Task.FromResult(ConditionOfFirst() == ReplicaCondition.Foreign),
            () => "server 1 has forgotten its stop",
            Ensemble.TimeoutMilliseconds);
        await cluster.StartAsync(2, 3);
        await cluster.WaitForFullMeshAsync();
        await ExpectAsync(
            cluster, 0, "all writes of the history of server 2, 3", ["recover", "-y", "--from", "1", .. Administrator]);

        Assert.Equal(["zookeeper"], await cluster.ChildrenAsync(3, "/"));
        Assert.Equal(["old", "zookeeper"], await cluster.ChildrenAsync(3, "/", "orders"));
        Assert.NotEmpty(Directory.GetFiles(Path.Combine(Orders(cluster, 3), "..", "root"), "damaged-*log*"));
        Assert.Empty(Directory.GetFiles(Path.Combine(Orders(cluster, 1), "..", "root"), "foreign"));

        ReplicaCondition? ConditionOfFirst() =>
            cluster.Running.Single(s => s.Id == 1).Services.GetRequiredService<TreeHosts>().GetCondition("root");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Tree_whose_creation_is_lost_raises_an_alarm_and_can_be_exported()
    {
        await using var cluster = await StartAsync(isExplicit: false);
        await cluster.WaitForLeaderAsync();
        await ExpectAsync(cluster, 0, "/early", "create", "/early");
        await cluster.WaitUntilSynchronizedAsync("root");
        await cluster.KillAsync(1);
        await FillAsync(cluster, "/late");
        await cluster.KillAsync(3);
        await EmptyAsync(cluster, 2);
        await cluster.StartAsync(1, 2);
        await cluster.WaitForFullMeshAsync();
        await ExpectAsync(cluster, 0, "serve: root", ["recover", "--yes", .. Administrator]);
        await cluster.StartAsync(3);
        await WaitUntilStoppedAsync(cluster, 3);
        await ExpectAsync(cluster, 1, "only a drill, do NOT continue: use --from 3", "recover", "--dry-run");
        await ExpectAsync(cluster, 1, "only a drill, add --from 3", ["recover", "-y", .. Administrator]);
        await ExpectAsync(cluster, 0, "serve: root", ["recover", "--yes", "--from", "1", .. Administrator]);
        var trees = cluster.Running.Single(s => s.Id == 3).Services.GetRequiredService<TreeHosts>();

        await WaitForAlarmAsync(true);
        var data = cluster.ConfigurationOf(3).DataDirectory;
        var file = Path.Combine(data, "lost.jsonl");
        await ExpectAsync(cluster, 0, "operations from", "--tree", "orders", "log", "export", data, file, "--remove");
        Assert.Contains("/late", await File.ReadAllTextAsync(file), StringComparison.Ordinal);
        await WaitForAlarmAsync(false);

        Task WaitForAlarmAsync(bool isRaised) => Eventually.Is(
            () => Task.FromResult($"{trees.SetAsideWarning}".Contains("orders", StringComparison.Ordinal) == isRaised),
            () => $"the warning is '{trees.SetAsideWarning}'",
            Ensemble.TimeoutMilliseconds);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Restore_founds_an_ensemble_that_refuses_clients_until_a_repetition_has_completed_it()
    {
        await using var cluster = await StartAsync(isExplicit: true, size: 1);
        await ExpectAsync(cluster, 0, "is founded", ["init", .. Administrator]);
        await FillAsync(cluster, "/kept");
        var data = cluster.ConfigurationOf(1).DataDirectory;
        var (backup, secret) = (data + ".backup", data + ".secret");
        await File.WriteAllBytesAsync(secret, MiniCluster.Secret);
        await ExpectAsync(cluster, 0, "nodes in", ["backup", backup, .. Administrator]);
        var restore = cluster.Address("restore", backup, "--yes", "--secret-file", secret);
        await EmptyAsync(cluster, 1);

        // The secret founds the ensemble, but only the administrator may create the second tree.
        var early = Gk.RunAsync(restore);
        await cluster.StartAsync(1);
        Assert.Contains("administrator", (await early).Error, StringComparison.Ordinal);
        await cluster.KillAsync(1);
        await cluster.StartAsync(1);
        await ExpectAsync(cluster, 1, "until its backup is restored", "init");
        await ExpectAsync(cluster, 1, "omit --only", "restore", backup, "--yes", "--only", "root");
        await ExpectAsync(cluster, 1, "until its backup is restored", "status");
        await ExpectAsync(cluster, 1, string.Empty, "create", "/early", "--timeout", "1");

        await ExpectAsync(cluster, 0, "of 2 trees restored", ["restore", backup, "--yes", .. Administrator]);
        Assert.Equal(["zookeeper"], await cluster.ChildrenAsync(1, "/"));
        Assert.Equal(["kept", "zookeeper"], await cluster.ChildrenAsync(1, "/", "orders"));
        string[] declare = ["recover", "--restored", "--yes", "--above", $"{1L << 62}", .. Administrator];
        await ExpectAsync(cluster, 0, "serve: root, orders", declare);
        await ExpectAsync(cluster, 0, "Tokens are ahead of the clock: a restore before 2054", "status");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Disk_of_a_drill_at_the_same_addresses_stops_the_ensemble_until_one_command(bool wasAbandoned)
    {
        await using var cluster = await StartAsync(isExplicit: true);
        await ExpectAsync(cluster, 0, "is founded", ["init", .. Administrator]);
        await FillAsync(cluster, "/saved");
        var backup = DataOf(1) + ".backup";
        await ExpectAsync(cluster, 0, "nodes in", ["backup", backup, .. Administrator]);
        await ExpectAsync(cluster, 0, "/paid", "create", "/paid");
        await ExpectAsync(cluster, 0, "/paid", "--tree", "orders", "create", "/paid");
        await cluster.WaitUntilSynchronizedAsync("root");
        await cluster.WaitUntilSynchronizedAsync("orders");
        foreach (var id in cluster.Ids)
        {
            await cluster.KillAsync(id);
            Directory.Move(DataOf(id), DataOf(id) + ".original");
        }

        await cluster.StartAsync(1, 2, 3);
        await ExpectAsync(cluster, 0, "of 2 trees restored", ["restore", backup, "--yes", .. Administrator]);
        await cluster.WaitUntilSynchronizedAsync("root");
        await cluster.KillAsync(3);
        for (var id = 1; id <= 2; id++)
        {
            await EmptyAsync(cluster, id);
            Directory.Move(DataOf(id) + ".original", DataOf(id));
            if (wasAbandoned)
            {
                var root = Path.Combine(DataOf(id), "trees", "root");
                var history = (await File.ReadAllTextAsync(Path.Combine(root, "history"))).Split(' ')[1];
                var line = $"GKRECOVERY1 {history} 900 5";
                var checksum = ~line.Aggregate(uint.MaxValue, (sum, c) => BitOperations.Crc32C(sum, (byte)c));
                await File.WriteAllTextAsync(Path.Combine(root, "recovery"), $"{line} {checksum:x8}\n");
            }
        }

        await cluster.StartAsync(1, 2, 3);
        await WaitUntilStoppedAsync(cluster, 3);
        await WaitUntilStoppedAsync(cluster, 1);
        await WaitUntilStoppedAsync(cluster, 2);
        string[] recover = ["recover", "--yes", .. Administrator];
        await ExpectAsync(cluster, 1, "If that was only a drill, add --from", recover);
        await ExpectAsync(cluster, 0, "serve: root", [.. recover, "--tree", "root", "--from", "2"]);

        await cluster.WaitForLeaderAsync("orders");
        Assert.Equal(["paid", "zookeeper"], await cluster.ChildrenAsync(3, "/"));
        Assert.Equal(["paid", "saved", "zookeeper"], await cluster.ChildrenAsync(3, "/", "orders"));

        string DataOf(int id) => cluster.ConfigurationOf(id).DataDirectory;
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Old_disks_that_replace_a_majority_at_once_do_not_undo_a_recovery(bool restartsAll)
    {
        await using var cluster = await StartAsync(isExplicit: true);
        await ExpectAsync(cluster, 0, "is founded", ["init", .. Administrator]);
        await ExpectAsync(cluster, 0, "/old", "create", "/old");
        await cluster.WaitUntilSynchronizedAsync("root");
        await ReplaceMajorityAsync(data => Directory.Move(data, data + ".lost"));
        await cluster.WaitForFullMeshAsync();
        await ExpectAsync(cluster, 0, "serve: root", ["recover", "--yes", .. Administrator]);
        await ExpectAsync(cluster, 0, "/new", "create", "/new");
        await cluster.WaitUntilSynchronizedAsync("root");
        var loss = cluster[3].Services.GetRequiredService<EnsembleDirectory>().Loss;
        await Eventually.Is(() => loss.Read().IsFinal, "the record of the recovery");

        await ReplaceMajorityAsync(data =>
        {
            Directory.Delete(data, recursive: true);
            Directory.Move(data + ".lost", data);
        });

        await WaitUntilStoppedAsync(cluster, 1);
        await WaitUntilStoppedAsync(cluster, 2);
        await ExpectAsync(cluster, 0, "serve: root", ["recover", "--yes", "--from", "3", .. Administrator]);
        Assert.Equal(["new", "old", "zookeeper"], await cluster.ChildrenAsync(1, "/"));

        async Task ReplaceMajorityAsync(Action<string> replace)
        {
            for (var id = 1; id <= 2; id++)
            {
                await cluster.KillAsync(id);
                replace(cluster.ConfigurationOf(id).DataDirectory);
            }

            if (restartsAll)
            {
                await cluster.KillAsync(3);
                await cluster.StartAsync(3);
            }

            await cluster.StartAsync(1, 2);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Other_tree_and_acceptor_of_a_returned_server_stay_out_when_its_root_tree_is_replaced()
    {
        await using var cluster = await StartAsync(isExplicit: false);
        await FillAsync(cluster, "/kept");
        await cluster.KillAsync(3);
        await cluster.KillAsync(2);
        await File.WriteAllTextAsync(Path.Combine(Orders(cluster, 2), "..", "root", "acceptedEpoch"), "noise");
        await cluster.StartAsync(2);
        await cluster.WaitForFullMeshAsync();
        string[] recover = ["recover", "--yes", "--from", "1", .. Administrator];
        await ExpectAsync(cluster, 0, "serve: root", recover);
        await cluster.StartAsync(3);
        await WaitUntilStoppedAsync(cluster, 3);
        var (acceptor, missed) = (cluster[3].Services.GetRequiredService<TransactionHosts>(), await AllotAsync());
        Assert.True(acceptor.Horizon!.MayHaveLostVotes(missed));

        await ExpectAsync(cluster, 0, "serve: root", [.. recover, "--tree", "root"]);

        await WaitUntilStoppedAsync(cluster, 3, "orders");
        await ExpectAsync(cluster, 0, "serve: root, orders", recover);
        Assert.Equal(["kept", "zookeeper"], await cluster.ChildrenAsync(3, "/", "orders"));
        await Eventually.Is(async () => !acceptor.Horizon.MayHaveLostVotes(await AllotAsync()), "new votes");
        Assert.True(acceptor.Horizon.MayHaveLostVotes(missed));

        async Task<TransactionId> AllotAsync()
        {
            var grains = cluster[1].Services.GetRequiredService<IGrainFactory>();
            var (id, server) = (default(TransactionId), 0);
            await Eventually.Is(
                async () => await grains.GetGrain<ITransactionGrain>($"root/{(server++ % 3) + 1}").AllotTransaction()
                    is { Status: TransactionStatus.Allotted } answer
                    && TransactionId.TryParse(answer.Transaction, out id),
                "an id");
            return id;
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Server_that_cannot_store_its_stop_ends()
    {
        await using var cluster = await StartAsync(isExplicit: false, size: 1);
        await ExpectAsync(cluster, 0, "/old", "create", "/old");
        var loss = cluster[1].Services.GetRequiredService<EnsembleDirectory>().Loss;
        Directory.CreateDirectory(Path.Combine(cluster.ConfigurationOf(1).DataDirectory, "trees", "root", "foreign"));

        loss.Report(new(new(2), loss.Read() with { Epoch = new(900), Stage = LossStage.Recorded }));

        await Eventually.Is(() => !cluster.FatalErrors.IsEmpty, "the end of the server");
        await cluster.KillAsync(1);
        Assert.Contains("foreign", cluster.FatalErrors.First(), StringComparison.Ordinal);
        cluster.FatalErrors.Clear();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Recovery_waits_for_servers_that_have_not_started()
    {
        await using var cluster = new MiniCluster(1);
        await ExpectAsync(cluster, 1, "not finished within 1 s", "recover", "--timeout", "1");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Secret_that_is_derived_from_the_cluster_id_authorizes_no_order()
    {
        await using var cluster = await Ensemble.StartAsync(3, c =>
        {
            var derived = EnsembleSecret.Derive(c.ClusterId);
            var open = c with { Secret = derived, Replica = c.Replica with { Secret = derived } };
            return Configure(open, isExplicit: true);
        });
        var own = cluster.ConfigurationOf(1);
        var secret = Path.Combine(own.DataDirectory, "guessed secret");
        await File.WriteAllBytesAsync(secret, own.Secret);

        await ExpectAsync(cluster, 1, "only the administrator", "init", "--secret-file", secret);
        await ExpectAsync(cluster, 0, "is founded", ["init", .. Administrator]);
    }

    private static Task<MiniCluster> StartAsync(bool isExplicit, int size = 3) =>
        Ensemble.StartAsync(size, c => Configure(c, isExplicit));

    private static ServerConfiguration Configure(ServerConfiguration c, bool isExplicit) => c with
    {
        Replica = c.Replica with
        {
            SuperDigest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=",
            Zab = c.Replica.Zab with { ExplicitFounding = isExplicit },
        },
    };

    private static async Task FillAsync(MiniCluster cluster, string path)
    {
        await cluster.WaitForLeaderAsync();
        await ExpectAsync(cluster, 0, string.Empty, ["trees", "create", "orders", .. Administrator]);
        await cluster.WaitForLeaderAsync("orders");
        await ExpectAsync(cluster, 0, path, "--tree", "orders", "create", path);
        await cluster.WaitUntilSynchronizedAsync("orders");
    }

    private static async Task ExpectAsync(MiniCluster cluster, int code, string text, params string[] args)
    {
        var (actual, output, error) = await Gk.RunAsync(cluster.Address(args));
        Assert.True(
            actual == code && (output + error).Contains(text, StringComparison.Ordinal),
            $"gk {string.Join(' ', args)} exits with {actual}:\n{output}{error}");
    }

    private static async Task WaitUntilStoppedAsync(MiniCluster cluster, int server, string tree = "root")
    {
        await cluster.WaitForFullMeshAsync();
        var trees = cluster[server].Services.GetRequiredService<TreeHosts>();
        await Eventually.Is(
            () => Task.FromResult(trees.GetCondition(tree) == ReplicaCondition.Foreign),
            () => cluster.Describe(),
            Ensemble.TimeoutMilliseconds);
    }

    private static Task WaitForReadinessAsync(MiniCluster cluster, params string?[] expected)
    {
        string?[] found = [];
        return Eventually.Is(
            async () => (found = await Task.WhenAll(cluster.Running.OrderBy(s => s.Id)
                .Select(s => s.Services.GetRequiredService<TreeReadiness>().FindObstacleAsync())))
                .SequenceEqual(expected),
            () => string.Join('\n', found),
            Ensemble.TimeoutMilliseconds);
    }

    private static string Orders(MiniCluster cluster, int server) =>
        Directory.GetDirectories(Path.Combine(cluster.ConfigurationOf(server).DataDirectory, "trees"), "orders@*")[0];

    private static async Task EmptyAsync(MiniCluster cluster, int server)
    {
        await cluster.KillAsync(server);
        Directory.Delete(cluster.ConfigurationOf(server).DataDirectory, recursive: true);
    }
}
