using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

public sealed class WorkerErrorTests
{
    [Fact]
    public async Task Error_of_Npgsql_keeps_its_stack_trace()
    {
        // The port is bound, but refuses connections.
        using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        var port = ((IPEndPoint)socket.LocalEndPoint!).Port;
        await using var source = NpgsqlDataSource.Create($"Host=127.0.0.1;Port={port};Username=shop");
        await using var database = new NpgsqlRecoverableDatabase(source);

        var error = await Assert.ThrowsAsync<NpgsqlException>(() => database.ListAsync(string.Empty, default));

        Assert.Contains("NpgsqlConnector", error.StackTrace, StringComparison.Ordinal);
    }
}
