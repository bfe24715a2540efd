using GrainKeeper.Client.Recipes;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests a lock holder in a process whose thread pool runs nothing.</summary>
[Trait("Tier", "Full")]
public sealed class BusyProgramTests
{
    [Fact]
    public Task Holder_without_a_thread_pool_keeps_its_lock_reconnects_over_TLS_and_learns_of_the_loss() =>
        StallMeter.RepeatIfStalledAsync(async () =>
    {
        using var files = new TemporaryDirectory();
        using var authority = new CertificateAuthority("CN=authority");
        var (trust, server) = (files.Below("trust.pem"), files.Below("server.pem"));
        await File.WriteAllTextAsync(trust, authority.Pem);
        await File.WriteAllTextAsync(server, authority.IssuePem("CN=localhost"));
        await using var silo = await TestSilo.StartNewAsync(
            withClientPort: true, tls: new ClientTlsOptions(server, null, trust, null, ClientCertificateRule.None));
        await using var way = new PortForward(silo.SecureClientPort);
        await using var rival = await GrainKeeperClient.ConnectAsync(silo.ClientOptions);
        using var program = ChildProcess.Start(
            "dotnet", [typeof(BusyProgramTests).Assembly.Location, nameof(BusyProgramTests), $"{way.Port}", trust]);
        await PrintsAsync("after a session timeout: lost False");
        Assert.Null(await new DistributedLock(rival, "/busy").TryAcquireAsync(TimeSpan.Zero));

        Assert.Equal(1, way.CutOff());

        await PrintsAsync("the linked token is cancelled");
        await PrintsAsync("acquired again: lost False");

        Task PrintsAsync(string text) => program.WaitForLineAsync(line => line == text, TimeSpan.FromSeconds(60));
    });

    /// <summary>The program. It blocks all threads of the pool before it connects.</summary>
    internal static void Run(string port, string trust)
    {
        Assert.True(ThreadPool.SetMinThreads(1, 1) && ThreadPool.SetMaxThreads(1, 1));
        using var blocked = new ManualResetEventSlim();
        ThreadPool.QueueUserWorkItem(_ =>
        {
            blocked.Set();
            Thread.Sleep(Timeout.Infinite);
        });
        blocked.Wait();
        var client = GrainKeeperClient.Start(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse($"localhost:{port}"),
            ClusterId = TestSilo.Cluster,
            SessionTimeout = TimeSpan.FromSeconds(4),
            Tls = new ClientTls { TrustFile = trust },
            GrowThreadPool = false,
            RenewSession = true,
        });
        var held = new DistributedLock(client, "/busy").AcquireAsync().Result;
        using var linked = CancellationTokenSource.CreateLinkedTokenSource(held.Lost);
        var isLost = linked.Token.WaitHandle.WaitOne(client.SessionTimeout);
        System.Console.WriteLine($"after a session timeout: lost {isLost}");
        linked.Token.WaitHandle.WaitOne();
        System.Console.WriteLine("the linked token is cancelled");
        held.DisposeAsync().AsTask().Wait();
        var again = new DistributedLock(client, "/busy").AcquireAsync().Result;
        System.Console.WriteLine($"acquired again: lost {again.Lost.IsCancellationRequested}");
    }
}
