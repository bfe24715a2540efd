using System.Net;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Storage;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests an ensemble in which clients and the administrator have only certificates.</summary>
[Trait("Tier", "Full")]
public sealed class CertificateIdentityTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();

    public CertificateIdentityTests()
    {
        using var authority = new CertificateAuthority("CN=authority");
        File.WriteAllText(_directory.Below("trust"), authority.Pem);
        foreach (var name in new[] { "server", "alice", "bob", "admin" })
        {
            File.WriteAllText(_directory.Below(name), authority.IssuePem("CN=" + name, IPAddress.Loopback));
        }
    }

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Certificate_shown_to_a_follower_authorizes_transactions_and_names_them_in_the_audit_log()
    {
        var storage = new SharedGrainStorage();
        await using var cluster = new MiniCluster(2, Configure, withGrains: true, silo => silo
            .AddTransactionParticipant<IAccountGrain>("account", "root", "x509:CN=alice")
            .Services.AddKeyedSingleton<IGrainStorage>(SharedGrainStorage.Name, storage));
        await cluster.StartAsync(1, 2);
        var leader = await cluster.WaitForLeaderAsync();
        var follower = $"127.0.0.1:{cluster[3 - leader].Configuration.SelfEntry.GatewayPort}";
        await using var alice = new TransactionClient(OptionsOf("alice"));
        await using var bob = new TransactionClient(OptionsOf("bob"));
        await using var anonymous = new TransactionClient(OptionsOf(null));
        Assert.Equal(0, (await RunAsync("alice", "create", "/hers")).Code);
        Assert.Equal(0, (await RunAsync("alice", "setAcl", "/hers", "auth::cdrwa")).Code);

        TreeOperation[] changes =
        [
            new TreeOperation.Check("/hers", 0),
            new TreeOperation.Create("/hers/n-", default, CreateMode.PersistentSequential),
            new TreeOperation.SetData("/hers", "x"u8.ToArray()),
        ];
        TransactionBuilder Fill(TransactionBuilder t) => t.Tree("root", changes).Grain("account", "a", "1"u8.ToArray());
        var aborted = (await bob.BeginAsync()).Tree("root", changes);
        Assert.IsType<TransactionOutcome.Aborted>(await aborted.TryCommitAsync());
        var refused = Fill(await bob.BeginAsync());
        await Assert.ThrowsAsync<TransactionRefusedException>(() => refused.TryCommitAsync());
        await Assert.ThrowsAsync<TransactionRefusedException>(() => anonymous.ListAsync());
        var committed = Fill(await alice.BeginAsync());
        Assert.IsType<TransactionOutcome.Committed>(await committed.TryCommitAsync());
        Assert.IsType<TransactionOutcome.Committed>(await Fill(alice.Continue(committed.Ticket)).TryCommitAsync());

        // The backup pauses writes at the leader, which must also learn the administrator's identity.
        var backup = await RunAsync("admin", "backup", _directory.Below("backup"));
        Assert.True(backup.Code == 0, backup.Error);
        Assert.DoesNotContain("only the administrator", backup.Error, StringComparison.Ordinal);

        const string Alice = "session=0x0 user=127.0.0.1,CN=alice ip=127.0.0.1 operation=";
        const string Bob = "session=0x0 user=127.0.0.1,CN=bob ip=127.0.0.1 operation=";
        var inTree = $"transaction={committed.Id} participant=tree.root result=success";
        string[] expected =
        [
            $"{Alice}create znode=/hers/n-0000000000 znode_type=persistent_sequential {inTree}",
            $"{Alice}setData znode=/hers {inTree}",
            $"{Alice}transaction transaction={committed.Id} participant=account.a result=success",
            $"{Bob}transaction transaction={aborted.Id} result=failure",
            $"{Bob}transaction transaction={refused.Id} result=failure",
        ];
        await Eventually.Is(() => AuditLog().Count() >= expected.Length, () => string.Join('\n', AuditLog()));
        Assert.Equal(expected, AuditLog().Order(StringComparer.Ordinal));

        Assert.NotEqual(0, (await RunAsync("alice", "move-leader")).Code);
        Assert.Equal(0, (await RunAsync("admin", "move-leader")).Code);
        await cluster.WaitForLeaderAsync();

        IEnumerable<string> AuditLog() => cluster.Running.SelectMany(s => s.Log.ToString().Split('\n'))
            .Where(line => line.Contains("\ttransaction=", StringComparison.Ordinal))
            .Select(line => line.Split("\tzxid=")[0])
            .Select(line => line[line.IndexOf("session=", StringComparison.Ordinal)..].Replace('\t', ' ').Trim());

        GrainKeeperClientOptions OptionsOf(string? name) => new()
        {
            Servers = ConnectString.Parse(follower),
            ClusterId = "members",
            Tls = new ClientTls
            {
                TrustFile = _directory.Below("trust"),
                CertificateFile = name is null ? null : _directory.Below(name),
            },
        };

        Task<(int Code, string Output, string Error)> RunAsync(string name, params string[] command) => Gk.RunAsync(
        [
            "--server", follower, "--cluster", "members", "--timeout", "60",
            "--tls-trust", _directory.Below("trust"), "--tls-cert", _directory.Below(name), .. command,
        ]);
    }

    private ServerConfiguration Configure(ServerConfiguration server) => server with
    {
        Replica = server.Replica with { RequiredSchemes = ["x509"], SuperCertificate = "CN=admin", Audit = true },
        Clients = server.Clients with
        {
            Tls = new(_directory.Below("server"), null, _directory.Below("trust"), null, ClientCertificateRule.Want),
        },
    };
}
