using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Endpoint.Tests.Transport;

public sealed class ConnectionAbortTests
{
    /// <remarks>The owner of the socket is notified before the socket is shut down, and may dispose it immediately.</remarks>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Needs", "Linux")]
    public async Task Connection_can_be_aborted_after_its_socket_is_disposed(bool polled)
    {
        using var sockets = await ConnectedSockets.OpenAsync();
        await using var connection = new DirectConnection(sockets.Own, polled);
        sockets.Own.Dispose();
        connection.Abort();
        Assert.True(connection.ConnectionClosed.IsCancellationRequested);
    }
}
