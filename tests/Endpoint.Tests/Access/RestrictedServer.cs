using System.Net;
using System.Text;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Jute;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

namespace GrainKeeper.Endpoint.Tests.Access;

/// <summary>A server that requires authentication and has all ports, with an Orleans client of its gateway.</summary>
public sealed class RestrictedServer : IAsyncLifetime
{
    private IHost _orleans = null!;
    private EndpointServer _follower = null!;

    internal EndpointServer Server { get; private set; } = null!;

    internal EndpointServer Follower => _follower;

    internal int AdminPort { get; } = LoopbackPorts.Take();

    internal IGrainFactory Grains => _orleans.Services.GetRequiredService<IGrainFactory>();

    public async Task InitializeAsync()
    {
        var sasl = new SaslSettings(new DigestMd5Users(new Dictionary<string, string>()));
        ServerEntry[] entries = [EntryOf(0), EntryOf(1)];

        // A reconfiguration needs two participants. The one with the higher id leads.
        var servers = await Task.WhenAll(entries.Select(entry => EndpointServer.StartAsync(
            c => c with
            {
                AdminPort = entry.Id.Value == 1 ? AdminPort : null,
                Sasl = sasl,
                AcceptsOrleansClients = true,
            },
            r => r with
            {
                RequiredSchemes = ["digest"],
                SuperDigest = DigestIdentity.Of("super", "password"),
                Sasl = true,
                Reconfiguration = true,
                ExistsRequiresRead = true,
                Zab = r.Zab with { SyncTimeout = 10_000 },
            },
            c => c with { Self = entry.Id, Servers = entries })));
        (_follower, Server) = (servers[0], servers[1]);
        _orleans = await ConnectOrleansAsync(Server);

        static ServerEntry EntryOf(int id) => new(new(id), "127.0.0.1", LoopbackPorts.Take(), LoopbackPorts.Take());
    }

    public async Task DisposeAsync()
    {
        await _orleans.StopAsync();
        _orleans.Dispose();
        await Task.WhenAll(Server.DisposeAsync().AsTask(), _follower.DisposeAsync().AsTask());
    }

    internal static async Task<IHost> ConnectOrleansAsync(EndpointServer server) => await new HostBuilder()
        .UseOrleansClient(client => client
            .UseStaticClustering(new IPEndPoint(IPAddress.Loopback, server.GatewayPort))
            .Configure<ClusterOptions>(o => (o.ClusterId, o.ServiceId) = ("endpoint", GrainKeeperServer.ServiceId)))
        .StartAsync();

    /// <summary>Creates the body of a call to the root tree of a server.</summary>
    internal static WireClient.BodyWriter CallOf(Action<CallWriter> write, int server = 1)
    {
        var body = new CallWriter();
        body.Int(server);
        body.Text("root");
        write(body);
        return w => w.WriteRaw(body.Written.Span);
    }

    internal async Task<WireClient> OpenSessionAsync(Caller caller)
    {
        var client = await WireClient.ConnectAsync(Server.Port);
        if (caller.Login is not null)
        {
            await client.AskAsync(OpCode.Auth, caller.WriteAuth, ReservedXid.Auth);
        }

        return client;
    }

    internal async Task<WireClient> OpenForCallsAsync()
    {
        var client = await WireClient.DialAsync(Server.GatewayPort);
        var handshake = Openings.Of(0) with { IsForCalls = true };
        await client.SendAsync(WireClient.Framed(WireClient.Bytes(w => handshake.Write(w))));
        Assert.NotNull(await client.TryReceiveAsync());
        return client;
    }
}

/// <summary>A client of a <see cref="RestrictedServer"/>.</summary>
/// <param name="Login">Its user and password; null for an anonymous client.</param>
internal sealed record Caller(string? Login)
{
    public static readonly Caller Anonymous = new(Login: null);
    public static readonly Caller User = new("alice:secret");
    public static readonly Caller Administrator = new("super:password");

    public TransactionProof[] Proofs => Login is null ? [] : [new("digest", Encoding.UTF8.GetBytes(Login))];

    public void WriteAuth(JuteWriter writer)
    {
        writer.WriteInt(0);
        writer.WriteString("digest");
        writer.WriteString(Login!);
    }
}
