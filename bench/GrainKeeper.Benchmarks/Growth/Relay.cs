using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;

namespace GrainKeeper.Benchmarks.Growth;

/// <summary>A link to a local server that can be paused and cut.</summary>
internal sealed class Relay : IDisposable
{
    private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
    private readonly ConcurrentQueue<TcpClient> _connections = new();
    private volatile TaskCompletionSource? _pause;

    public Relay(int port)
    {
        _listener.Start();
        _ = AcceptAsync(port);
    }

    public string Address => $"{_listener.LocalEndpoint}";

    private Task Resumed => _pause?.Task ?? Task.CompletedTask;

    /// <summary>Holds the server's answers and new connections until <see cref="Resume"/>.</summary>
    public void Pause() => _pause = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public void Resume() => _pause?.SetResult();

    /// <summary>Pauses, and closes all connections.</summary>
    public void Cut()
    {
        Pause();
        while (_connections.TryDequeue(out var connection))
        {
            connection.Dispose();
        }
    }

    /// <summary>Stops accepting. Open connections remain, so that their sessions can end.</summary>
    public void Dispose() => _listener.Dispose();

    private async Task AcceptAsync(int port)
    {
        while (true)
        {
            var client = await _listener.AcceptTcpClientAsync();
            await Resumed;
            var server = new TcpClient();
            await server.ConnectAsync(IPAddress.Loopback, port);
            client.NoDelay = server.NoDelay = true;
            _connections.Enqueue(client);
            _connections.Enqueue(server);
            _ = client.GetStream().CopyToAsync(server.GetStream());
            _ = CopyAnswersAsync(server.GetStream(), client.GetStream());
        }
    }

    private async Task CopyAnswersAsync(Stream from, Stream to)
    {
        var buffer = new byte[16 * 1024];
        while (await from.ReadAsync(buffer) is > 0 and var length)
        {
            await Resumed;
            await to.WriteAsync(buffer.AsMemory(0, length));
        }
    }
}
