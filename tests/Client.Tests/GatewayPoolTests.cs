using GrainKeeper.Client.Connections;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests connection attempts that take longer than their callers wait.</summary>
public sealed class GatewayPoolTests
{
    private static readonly ServerEndpoint Endpoint = ConnectString.Parse("gateway:1").Servers[0];

    private readonly List<TaskCompletionSource<GatewayClient>> _attempts = [];
    private readonly GatewayPool _pool;

    public GatewayPoolTests() => _pool = new GatewayPool((_, _) =>
    {
        _attempts.Add(new TaskCompletionSource<GatewayClient>());
        return _attempts[^1].Task;
    });

    [Fact]
    public async Task Retry_after_a_timeout_waits_for_the_running_attempt()
    {
        await RentAndCancelAsync();
        var retry = _pool.RentAsync(TestSilo.Cluster, Endpoint, CancellationToken.None);

        var refusal = new ServerConnectionException("connection refused");
        Assert.Single(_attempts).SetException(refusal);
        Assert.Same(refusal, await Assert.ThrowsAsync<ServerConnectionException>(() => retry));

        await RentAndCancelAsync();
        Assert.Equal(2, _attempts.Count);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Connection_is_not_kept_if_no_caller_waits_for_it()
    {
        await using var silo = await TestSilo.StartNewAsync();
        var connection = await silo.ConnectGatewayAsync();
        await RentAndCancelAsync();

        Assert.Single(_attempts).SetResult(connection);

        await RentAndCancelAsync();
        Assert.Equal(2, _attempts.Count);
    }

    private Task<OperationCanceledException> RentAndCancelAsync() =>
        Assert.ThrowsAnyAsync<OperationCanceledException>(() => _pool.RentAsync(TestSilo.Cluster, Endpoint, new CancellationToken(canceled: true)));
}

internal static class GatewayConnections
{
    /// <summary>Connects an Orleans client. A client that has not started within two seconds is abandoned, so on a busy machine this starts another one.</summary>
    public static async Task<GatewayClient> ConnectGatewayAsync(this TestSilo silo)
    {
        GatewayClient? client = null;
        await Eventually.Is(async () => (client = await TryConnectAsync(silo)) is not null, "an Orleans client");
        return client!;
    }

    private static async Task<GatewayClient?> TryConnectAsync(TestSilo silo)
    {
        try
        {
            return await GatewayClient.ConnectAsync(TestSilo.Cluster, silo.ClientOptions.Servers.Servers[0]);
        }
        catch (ServerConnectionException e) when (e.InnerException is OperationCanceledException or TimeoutException)
        {
            return null;
        }
    }
}
