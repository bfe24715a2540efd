using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Tree;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Tests.Hosting;

/// <summary>Runs the commands and settings of "Teams and ACLs" in the manual for two teams.</summary>
[Trait("Tier", "Full")]
public sealed partial class SharingTests : IAsyncLifetime
{
    private static readonly string Page = Repository.Read("docs/use/security.md").Split("## Teams and ACLs")[1];
    private TestSilo _silo = null!;

    private TemporaryDirectory Certificates { get; } = new();

    public async Task InitializeAsync()
    {
        await Gk.RunAsync(["certs", "init", "--dir", Certificates.Path, "--servers", "a", "--clients", "admin"]);
        _silo = await TestSilo.StartNewAsync(
            tls: new(FileOf("a"), null, FileOf("ca"), null, ClientCertificateRule.Need),
            change: c => c with
            {
                Servers = [c.Servers[0]],
                Replica = c.Replica with { EnforceQuota = true, SuperCertificate = "CN=admin" },
            });
    }

    public async Task DisposeAsync()
    {
        await _silo.DisposeAsync();
        Certificates.Dispose();
    }

    [Theory]
    [InlineData("shop", "billing", null)]
    [InlineData("shop", "billing", "inherit")]
    [InlineData("billing", "shop", "auth::cdrwa")]
    public async Task Team_cannot_read_or_disturb_another_one(string team, string other, string? acl)
    {
        await FollowCommandsAsync(team);
        await FollowCommandsAsync(other);
        using var host = await StartHostAsync(team, acl);
        var client = host.Services.GetRequiredService<IGrainKeeperClient>();
        Assert.Equal("5", host.Services.GetRequiredService<IConfiguration>()["Limit"]);
        await using var held = await new DistributedLock(client, "/locks/private").AcquireAsync();
        await using var permit = await new DistributedSemaphore(client, "/permits", 2).AcquireAsync();
        await using var reader = await new DistributedReadWriteLock(client, "/readers").AcquireReadAsync();
        await new DistributedBarrier(client, "/barrier").CloseAsync();
        await new DistributedDoubleBarrier(client, "/start", 1).EnterAsync();
        await new DistributedCounter(client, "/counter").AddAsync();
        var queue = new DistributedQueue(client, "/queue") { ParallelConsumers = true };
        await queue.EnqueueAsync("private"u8.ToArray());
        var committed = await client.Transactions.BeginAsync();
        committed.Tree(
            "root", new TreeOperation.Create("/private", default), new TreeOperation.Create("/private/order", default));
        Assert.IsType<TransactionOutcome.Committed>(await committed.TryCommitAsync());
        var aborted = await client.Transactions.BeginAsync();
        aborted.Tree("root", new TreeOperation.Create("/private", default));
        Assert.IsType<TransactionOutcome.Aborted>(await aborted.TryCommitAsync());

        // The record, the barrier and the claim exist only during the work.
        var database = new PausedDatabase();
        host.Services.GetRequiredService<RecoveryWorkers>().Add(database.Name, o => o.Recover(database));
        await using var running = await client.Transactions.BeginAsync(new() { Timeout = TimeSpan.FromMinutes(2) });
        var outcome = running.Require(held).Enlist(database).TryCommitAsync();
        var processing = queue.ProcessAsync((_, _) => database.Resumed.Task);
        string[] expected = ["/_tx_", "/owner", "/schedules/report", "/services/web/", "/claims/", "-leader-lock-"];
        List<string> nodes = [];
        await Eventually.Is(
            async () =>
            {
                nodes = await client.GetSubtreeAsync("/").ToListAsync();
                return expected.All(part => nodes.Exists(n => n.Contains(part, StringComparison.Ordinal)));
            },
            () => string.Join(' ', nodes));

        await AssertExcludedAsync(other, team, nodes);
        string[] reports = ["locks", "du", "top --by load", "history / -r", "tx list", $"tx show {aborted.Id}"];
        foreach (var report in reports)
        {
            var shown = await Gk.RunAsync(
                _silo.Address(["--tls-trust", FileOf("ca"), "--tls-cert", FileOf(other), .. report.Split(' ')]));
            Assert.True(shown.Code == 0, shown.Error);
            Assert.DoesNotContain("private", shown.Output + shown.Error, StringComparison.Ordinal);
        }

        database.Resumed.SetResult();
        Assert.IsType<TransactionOutcome.Committed>(await outcome);
        await processing;
        Assert.False(held.Lost.IsCancellationRequested);
        await Gk.RunAsync(_silo.Address("--auth", TestSilo.Administrator, "setquota", "/" + team, "-N", "1"));
        await Assert.ThrowsAsync<QuotaExceededException>(() => client.CreateAsync("/more"));
        await host.StopAsync();
    }

    [GeneratedRegex("""(?<quote>["'])(?<word>.*?)\k<quote>|(?<word>\S+)""")]
    private static partial Regex Words();

    private string FileOf(string name) => Certificates.Below(name + ".pem");

    private async Task AssertExcludedAsync(string other, string team, List<string> nodes)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(
            _silo.ClientOptions with { Tls = new() { TrustFile = FileOf("ca"), CertificateFile = FileOf(other) } });
        var own = nodes.Prepend(string.Empty).Select(n => $"/{team}{n}").ToList();
        string[] quotas = [$"/zookeeper/quota/{team}/zookeeper_limits", $"/zookeeper/quota/{other}/zookeeper_limits"];
        foreach (var node in own)
        {
            await RefusedAsync(node, client.GetDataAsync(node), client.GetChildrenAsync(node));
        }

        foreach (var node in own.Concat(quotas))
        {
            await RefusedAsync(
                node,
                client.SetDataAsync(node, "x"u8.ToArray()),
                client.CreateAsync(node + "/x", acl: AclList.Inherited),
                client.SetAclAsync(node, AclList.Open),
                client.DeleteAsync(node));
        }

        var change = new TreeOperation.SetData($"/{team}/settings", "x"u8.ToArray());
        Assert.IsType<TransactionOutcome.Aborted>(
            await (await client.Transactions.BeginAsync()).Tree("root", change).TryCommitAsync());

        static async Task RefusedAsync(string node, params Task[] requests)
        {
            foreach (var request in requests)
            {
                // A recipe may have deleted a temporary node since the listing.
                var error = await Record.ExceptionAsync(() => request);
                Assert.True(error is NoAuthException or NoNodeException, $"{node} is not protected: {error}");
            }
        }
    }

    private string PageOf(string team) => new StringBuilder(Page).Replace("shop", team)
        .Replace("first", TestSilo.Cluster).Replace("certs/", Certificates.Path + "/")
        .Replace("a.example:3888", $"localhost:{_silo.GatewayPort}").ToString();

    private async Task FollowCommandsAsync(string team)
    {
        var variables = new Dictionary<string, string>();
        foreach (var line in PageOf(team).Split('\n').Where(l => l.StartsWith("    ", StringComparison.Ordinal)))
        {
            string[] words = [.. Words().Matches(line).Select(m => m.Groups["word"].Value)];
            if (words is ["export", .. var assignments])
            {
                Array.ForEach(assignments, a => variables[a.Split('=')[0]] = a.Split('=')[1]);
            }
            else if (words is ["gk", .. var rest])
            {
                // Each variable has an option of the same name.
                var options = variables.Select(v => $"--{v.Key[3..].ToLowerInvariant().Replace('_', '-')}={v.Value}");
                var result = await Gk.RunAsync(
                    [.. rest, .. rest[0] == "certs" ? ["--dir", Certificates.Path] : options]);
                Assert.True(result is (0, _, ""), $"{line}: {result}");
            }
        }
    }

    private async Task<IHost> StartHostAsync(string team, string? acl)
    {
        var json = PageOf(team).Split("```")[1]["json".Length..];
        var settings = new ConfigurationBuilder().AddJsonStream(new MemoryStream(Encoding.UTF8.GetBytes(json))).Build();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddConfiguration(settings).AddInMemoryCollection([new("GrainKeeper:DefaultAcl", acl)]);
        builder.AddGrainKeeperClient();
        builder.AddGrainKeeperJsonConfiguration("/settings");
        builder.Services.AddScheduledService<Idle>("report", "* * * * * *");
        builder.Services.AddGrainKeeperServiceInstance("web", [new Uri("http://localhost:1")]);
        var host = builder.Build();
        await host.StartAsync();
        return host;
    }

    private sealed class Idle : BackgroundService
    {
        protected override Task ExecuteAsync(CancellationToken stoppingToken) => Task.CompletedTask;
    }

    private sealed class PausedDatabase : ITransactionResource, IRecoverableDatabase
    {
        public TaskCompletionSource Resumed { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public string Name => "private";

        public string DatabaseId => Name;

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            await Resumed.Task.WaitAsync(cancellationToken);
            return null;
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken) =>
            Task.FromResult(new PreparedTransactions(DatabaseId, []));

        public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }
}
