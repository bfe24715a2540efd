using System.Buffers;
using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Three servers and a bank with one branch in each of two trees, which have different leaders. Coordinators are in the root tree.</summary>
internal sealed class TreeBankCluster : IAsyncDisposable
{
    public const string Left = "left";
    public const string Right = "right";
    public const string Super = "super:of the trees";
    public static readonly TransactionProof[] Administrator = [new("digest", Encoding.ASCII.GetBytes(Super))];

    /// <summary>The time in ms for which a client's write waits for a locked path.</summary>
    public const int LockWait = 400;

    /// <summary>Short timeouts for tests in which silos crash.</summary>
    public static readonly CommitOptions ShortWaits = new()
    {
        VoteTimeout = 3_000, LockWait = 1_000, ResourcePatience = 1_000, ResendInterval = 200, MaxResendInterval = 1_000, InquiryInterval = 200, AcceptorPatience = 2_000, Retention = 600_000,
    };

    private static readonly string[] Trees = [TreeName.Root, Left, Right];
    private int _opened;

    private TreeBankCluster(Func<ServerConfiguration, ServerConfiguration> change, PostgresOptions[] databases) =>
        Cluster = new MiniCluster(3, change, withGrains: true, configureSilo: silo =>
        {
            foreach (var database in databases)
            {
                silo.AddPostgresParticipant(database);
            }
        });

    public MiniCluster Cluster { get; }

    public static Task<TreeBankCluster> OpenAsync() => OpenAsync(ShortWaits);

    /// <summary>Opens a bank with long timeouts, for tests that need every transaction to commit, even on a slow machine.</summary>
    public static Task<TreeBankCluster> OpenWithLongTimeoutsAsync(params PostgresOptions[] databases) =>
        OpenAsync(ShortWaits with { VoteTimeout = 30_000, LockWait = 10_000, ResourcePatience = 10_000, AcceptorPatience = 30_000 }, databases);

    public static Task<TreeBankCluster> OpenAsync(CommitOptions waits, params PostgresOptions[] databases) =>
        StartAsync(new(c => WithWaits(c, waits), databases));

    public static Task<TreeBankCluster> OpenAsync(int maxRecords) => StartAsync(
        new(c => WithWaits(c with { Replica = c.Replica with { MaxCommits = maxRecords } }, ShortWaits), []));

    private static async Task<TreeBankCluster> StartAsync(TreeBankCluster bank)
    {
        try
        {
            await bank.Cluster.StartAsync([.. bank.Cluster.Ids]);
            await bank.Cluster.WaitForLeaderAsync();
            await using var root = await bank.Cluster.ConnectAsync(bank.Cluster.Ids);
            await root.AddAuthAsync("digest", Encoding.ASCII.GetBytes(Super));
            var directory = new TreeDirectory(root);
            foreach (var branch in (string[])[Left, Right])
            {
                await directory.CreateAsync(branch);
                await Eventually.Is(async () => (await bank.Cluster.StatusAsync()).All(s => s.Trees.Contains(branch)), () => bank.Cluster.Describe(), Ensemble.TimeoutMilliseconds);
            }

            await bank.SeparateLeadersAsync();
            return bank;
        }
        catch
        {
            await bank.DisposeAsync();
            throw;
        }
    }

    public static TransactionRole GetRole(string tree) => TransactionRole.Of(new ParticipantId("tree." + tree));

    /// <summary>Returns the body of a multi request that replaces the data of nodes.</summary>
    public static byte[] Set(params (string Path, string Data, int Version)[] nodes)
    {
        var body = new ArrayBufferWriter<byte>();
        var writer = new JuteWriter(body);
        foreach (var (path, data, version) in nodes)
        {
            MultiHeader.Request(OpCode.SetData).Write(writer);
            new SetDataRequest(Encoding.UTF8.GetBytes(path), Encoding.UTF8.GetBytes(data), dataIsNull: false, version).Write(writer);
        }

        MultiHeader.End.Write(writer);
        return body.WrittenSpan.ToArray();
    }

    public static TransactionSubmission Submission(TransactionAnswer id, CommitProtocol protocol, byte[] left, byte[] right) => new(
        id.Transaction!, (int)protocol, ["tree." + Left, "tree." + Right], [left, right], protocol == CommitProtocol.PaxosCommit ? [.. id.Sites.Take(3)] : [])
    {
        Until = id.Until, Seal = id.Seal,
    };

    /// <summary>Transfers 1 from an account of the left branch to the account of the same name in the right branch.</summary>
    public static TransactionSubmission Transfer(TransactionAnswer id, CommitProtocol protocol, string account) =>
        Submission(id, protocol, Set((account, "99", 0)), Set((account, "101", 0)));

    /// <summary>Adds a change of the vault, which is stored in a database, to a transfer.</summary>
    public static TransactionSubmission WithVault(TransactionSubmission transfer, int amount) => transfer with
    {
        Participants = [.. transfer.Participants, BankDatabase.Participant],
        Operations = [.. transfer.Operations, BankDatabase.Add(amount)],
        Proofs = [BankDatabase.Teller],
    };

    /// <summary>Opens accounts with a balance of 100 in both branches.</summary>
    public async Task<string[]> OpenAccountsAsync(int count)
    {
        var wave = ++_opened;
        string[] accounts = [.. Enumerable.Range(1, count).Select(n => string.Create(CultureInfo.InvariantCulture, $"/account-{wave}-{n}"))];
        foreach (var branch in (string[])[Left, Right])
        {
            await using var client = await Cluster.ConnectAsync(Cluster.Running.Select(s => s.Id), branch);
            var opened = await client.TryMultiAsync(
                [.. accounts.Select(a => new TreeOperation.Create(a, Encoding.ASCII.GetBytes("100")))]);
            Assert.True(opened.Succeeded);
        }

        return accounts;
    }

    /// <summary>Returns the balances of a branch.</summary>
    public async Task<int[]> BalancesAsync(string branch, string[] accounts)
    {
        await using var client = await Cluster.ConnectAsync(Cluster.Running.Select(s => s.Id), branch);
        await client.SyncAsync();
        var nodes = await Task.WhenAll(accounts.Select(a => client.GetDataAsync(a)));
        return [.. nodes.Select(n => int.Parse(Encoding.ASCII.GetString(n.Data.Span), CultureInfo.InvariantCulture))];
    }

    public ITransactionGrain GetCoordinator(int server) =>
        Cluster.Running.First().Grains.GetGrain<ITransactionGrain>(ServerGrainKey.Format(TreeName.Root, new ServerId(server)));

    public ITransactionMonitorGrain Monitor(int server) =>
        Cluster.Running.First().Grains.GetGrain<ITransactionMonitorGrain>(ServerGrainKey.Format(TreeName.Root, new ServerId(server)));

    public TransactionHost HostOf(int server, string tree) => Cluster[server].Services.GetRequiredService<TransactionHosts>().HostOf(tree)!;

    public Task<TransactionAnswer> AllotAsync() => Cluster.CallCoordinatorAsync(g => g.AllotTransaction());

    public Task<TransactionAnswer> RunAsync(TransactionSubmission submission) => Cluster.CallCoordinatorAsync(g => g.SubmitTransaction(submission, 1_000));

    /// <summary>Makes the leader of a tree step down, as during a shutdown, and restarts its election only when another server leads.</summary>
    public async Task<int> MoveLeadershipAsync(string tree)
    {
        var old = await Cluster.WaitForLeaderAsync(tree);
        var part = Cluster[old].Services.GetRequiredService<TreeHosts>().Find(tree)!;

        // The old leader's election is stopped, so that this server does not vote and cannot be elected again.
        await part.Election!.StopAsync();
        await part.Replica!.ShutDownAsync();
        var others = Cluster.Running.Where(s => s.Id != old).ToArray();
        await Eventually.Is(
            async () => (await Task.WhenAll(others.Select(s => s.StatusAsync(tree)))).Any(s => s is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast }),
            () => Cluster.Describe(tree),
            Ensemble.TimeoutMilliseconds);
        await part.ResetAsync();
        var next = await Cluster.WaitForLeaderAsync(tree);
        Assert.NotEqual(old, next);
        return next;
    }

    /// <summary>Ensures that the branches have different leaders.</summary>
    public async Task SeparateLeadersAsync()
    {
        foreach (var tree in Trees)
        {
            await Cluster.WaitForLeaderAsync(tree);
        }

        if (await Cluster.WaitForLeaderAsync(Left) == await Cluster.WaitForLeaderAsync(Right))
        {
            await MoveLeadershipAsync(Left);
        }
    }

    /// <summary>Waits until no party has unfinished work, no server reports a transaction in doubt, and no path is locked.</summary>
    public async Task SettleAsync()
    {
        var open = "";
        await Eventually.Is(
            async () =>
            {
                var all = new List<string>();
                foreach (var tree in Trees)
                {
                    var leader = await Cluster.WaitForLeaderAsync(tree);
                    all.AddRange((await HostOf(leader, tree).ListAsync(10_000)).Where(s => s is { Finished: false, Party: not "coordinator" }).Select(s => s.ToString()));
                    foreach (var server in Cluster.Running)
                    {
                        var view = await server.Services.GetRequiredService<TreeHosts>().InspectAsync(tree, ReplicaReportParts.InDoubt, 10_000, CancellationToken.None);
                        all.AddRange(view!.Report.InDoubt.Select(t => $"{t} on {server.Id}"));
                        if (view.Report.Leader is { LockedPaths: > 0 or < 0 } locks)
                        {
                            all.Add($"{locks.LockedPaths} paths of {tree} are locked");
                        }
                    }
                }

                open = string.Join('\n', all);
                return all.Count == 0;
            },
            () => open + "\n" + Cluster.Describe(),
            Ensemble.TimeoutMilliseconds);
    }

    public ValueTask DisposeAsync() => Cluster.DisposeAsync();

    private static ServerConfiguration WithWaits(ServerConfiguration configuration, CommitOptions waits) => configuration with
    {
        Replica = configuration.Replica with { SuperDigest = "super:b8n9d90aGP2J8rOQe8IcvpL0hBM=", MaxLockWait = LockWait },
        Transactions = new TransactionOptions { Commit = waits },
    };
}
