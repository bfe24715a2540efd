using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using GrainKeeper.Common.Jute;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests the reported reasons for the end of a client's connection, which operators monitor.</summary>
[Trait("Tier", "Full")]
public sealed class ClientConnectionTests
{
    private const string Silent = "no ConnectRequest within 300 ms";

    [Theory]
    [InlineData(false, "the client closed the connection", false)]
    [InlineData(true, "the server is stopping, or the client has disconnected", false)]
    [InlineData(null, Silent, true)]
    public async Task Connection_counts_as_silent_only_after_handshake_timeout(bool? aborted, string reason, bool silent)
    {
        await using var server = await EndpointServer.StartAsync();
        var options = new ClientEndpointOptions { HandshakeTimeout = aborted is null ? 300 : 60_000 };
        var (input, output) = (new Pipe(), new Pipe());
        using var handshakeLimiter = new HandshakeLimiter(1, options.HandshakeTimeout);
        using var pendingHandshake = handshakeLimiter.TryBegin(input.Reader);
        var client = Create(server, input, output, options, pendingHandshake!);
        var running = client.RunAsync(CancellationToken.None);
        if (aborted is { } abort)
        {
            // Simulates an abort by the server: the read can end before the connection's token is cancelled.
            await input.Writer.CompleteAsync(abort ? new ConnectionAbortedException("closed on this side") : null);
        }

        Assert.Equal(reason, await running.WaitAsync(TimeSpan.FromMilliseconds(WireClient.ResponseTimeout)));
        Assert.Equal(silent, client.HandshakeTimedOut);
    }

    [Fact]
    public async Task Native_client_is_informed_of_a_failed_read()
    {
        await using var server = await EndpointServer.StartAsync();
        var (input, output) = (new Pipe(), new Pipe());
        using var handshakeLimiter = new HandshakeLimiter(1, 60_000);
        using var pendingHandshake = handshakeLimiter.TryBegin(input.Reader);
        await input.Writer.WriteAsync(WireClient.Framed(WireClient.Bytes(w => Openings.Of(16).Write(w))));
        var native = await NativeClientHandshake.TryReadAsync(input.Reader, server.Services.GetRequiredService<ServerConfiguration>());
        await input.Writer.CompleteAsync(new IOException("reset"));

        await Assert.ThrowsAsync<IOException>(() => Create(server, input, output, new ClientEndpointOptions(), pendingHandshake!, native).RunAsync(CancellationToken.None));

        await output.Writer.CompleteAsync();
        var accepted = WireClient.Framed(WireClient.Bytes(w => new HandshakeResponse(1, string.Empty).Write(w)));
        var closing = WireClient.Framed(WireClient.Bytes(w =>
        {
            w.WriteInt(ReservedXid.Closing);
            w.WriteString("the connection has failed");
        }));
        var sent = await output.Reader.ReadAsync();
        Assert.Equal([.. accepted, .. closing], sent.Buffer.ToArray());
    }

    private static ClientConnection Create(
        EndpointServer server, Pipe input, Pipe output, ClientEndpointOptions options, PendingHandshake pendingHandshake, NativeClientHandshake? native = null) => new(
            new DuplexPipe(input.Reader, output.Writer),
            IPAddress.Loopback,
            null,
            options,
            new ConnectionStatistics(null, false, server.Services.GetRequiredService<EndpointStatistics>()),
            server.Services.GetRequiredService<IReplicaConnections>(),
            server.Services.GetRequiredService<ServerCallHandler>(),
            server.Services.GetRequiredService<ClientMemoryLimiter>(),
            pendingHandshake,
            native: native);
}
