using GrainKeeper.Client;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Endpoint.Tests.Access;

/// <summary>Tests that a client gains nothing from a secret that follows from the cluster id.</summary>
[Trait("Tier", "Full")]
public sealed class GuessableSecretTests
{
    private static readonly byte[] Secret = EnsembleSecret.Derive("endpoint");

    [Fact]
    public async Task Client_cannot_take_over_a_session()
    {
        await using var server = await StartAsync();
        await using var owner = await WireClient.ConnectAsync(server.Port);
        await owner.CreateAsync("/lock", [], flags: 1);
        var password = new byte[SessionPassword.Length];
        SessionPassword.Derive(Secret, owner.SessionId, password);

        await using var stranger = await WireClient.DialAsync(server.GatewayPort);
        await stranger.TryConnectAsync(20_000, owner.SessionId, password);

        Assert.Equal(0, stranger.SessionId);
        Assert.Equal(ErrorCode.Ok, (await owner.GetDataAsync("/lock")).Header.Error);
    }

    [Fact]
    public async Task Listing_of_the_administrator_omits_the_key_of_the_sessions()
    {
        await using var server = await StartAsync();
        await using var administrator = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse($"127.0.0.1:{server.GatewayPort}"),
            ClusterId = "endpoint",
            Credentials = [ClientCredentials.Parse("digest:super:password")],
        });

        Assert.NotNull(await administrator.ExistsAsync("/zookeeper/config/sessions"));
        Assert.Empty(await administrator.GetSubtreeAsync("/zookeeper/config").ToListAsync());
    }

    [Fact]
    public async Task Orleans_client_cannot_make_the_calls_of_a_server()
    {
        await using var server = await StartAsync();
        await using var user = await WireClient.ConnectAsync(server.Port);
        using var host = await RestrictedServer.ConnectOrleansAsync(server);
        var grains = host.Services.GetRequiredService<IGrainFactory>();
        var signer = server.Services.GetRequiredService<DelegatedCredentialsSigner>();
        var signed = signer.Create(new(1), Credentials.Server);
        var participant = new ParticipantCall("a.b", "id", Guid.Empty, []);
        Func<Task>[] calls =
        [
            () => grains.GetGrain<IServerMonitorGrain>("root/1").FindSessions(signed, "root", [user.SessionId]),
            () => grains.GetGrain<IZNodeTreeGrain>("root/1").DeliverPeerBatch(new PeerBatch(0, 1, 1, 1, 0, [], 0, [])),
            () => grains.GetGrain<ITransactionGrain>("root/1").DeliverCommitBatch(new CommitBatch(1, 1, 0, [], [])),
            () => grains.GetGrain<ITransactionGrain>("root/1").HoldTransactions(new(participant, Guid.Empty, true, [])),
        ];

        foreach (var call in calls)
        {
            await Assert.ThrowsAsync<UnauthorizedAccessException>(call);
        }

        var own = server.Services.GetRequiredService<IGrainFactory>().GetGrain<IServerMonitorGrain>("root/1");
        Assert.Single(await own.FindSessions(signed, "root", [user.SessionId]));
    }

    private static Task<EndpointServer> StartAsync() => EndpointServer.StartAsync(
        replica: r => r with { Secret = Secret, SuperDigest = DigestIdentity.Of("super", "password") },
        change: c => c with { Secret = Secret });
}
