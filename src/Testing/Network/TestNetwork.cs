using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Platform.Native;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace GrainKeeper.Testing.Network;

/// <summary>Simulates the network between the servers of a test, and from clients to them, as connection middleware. It can break connections, reject new ones, and delay all data.</summary>
internal sealed class TestNetwork(IReadOnlyList<ServerEntry> servers)
{
    /// <summary>The id that represents all clients.</summary>
    private const int Client = -1;

    private readonly ConcurrentDictionary<ConnectionContext, (int From, int To)> _connections = new();
    private readonly HashSet<(int, int)> _cuts = [];
    private readonly HashSet<int> _dead = [];
    private readonly Dictionary<(int, int), TaskCompletionSource> _held = [];
    private readonly Lock _lock = new();

    /// <summary>Breaks the connections between two servers, and rejects new ones.</summary>
    public void Cut(int a, int b) => Change(() => _cuts.Add(Pair(a, b)));

    public void Heal(int a, int b) => Change(() => _cuts.Remove(Pair(a, b)));

    public void HealAll() => Change(_cuts.Clear);

    /// <summary>Disconnects a server completely, as if its process had ended.</summary>
    public void Kill(int server) => Change(() => _dead.Add(server));

    public void Revive(int server) => Change(() => _dead.Remove(server));

    /// <summary>Breaks all client connections to a server. The clients may reconnect.</summary>
    public void DropClients(int server) => Break(ends => ends == (Client, server));

    /// <summary>Delays all data between two servers until <see cref="ResumeAll"/>, while their connections remain open: a link that loses packets.</summary>
    public void Pause(int a, int b)
    {
        lock (_lock)
        {
            _held.TryAdd(Pair(a, b), new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        }
    }

    /// <summary>Delays all data of a server, clients' connections included: a server that hangs.</summary>
    public void Pause(int server) => Pause(server, server);

    public void Resume(int server) => Resume([(server, server)]);

    public void ResumeAll()
    {
        lock (_lock)
        {
            Resume([.. _held.Keys]);
        }
    }

    /// <summary>Whether two servers can exchange data.</summary>
    public bool AreConnected(int a, int b)
    {
        lock (_lock)
        {
            return !IsBroken((a, b)) && Gate(a, b) is null;
        }
    }

    /// <summary>Completes when data may pass.</summary>
    public Task WaitWhilePausedAsync(int from, int to)
    {
        lock (_lock)
        {
            return Gate(from, to) is { } gate ? WaitAsync(gate) : Task.CompletedTask;
        }

        async Task WaitAsync(Task gate)
        {
            await gate.ConfigureAwait(false);
            await WaitWhilePausedAsync(from, to).ConfigureAwait(false);
        }
    }

    /// <summary>Inserts the middleware before all other connection middleware of a server.</summary>
    public void Attach(IServiceCollection services, int self) => services.Insert(0, ServiceDescriptor.Singleton<IConfigureOptions<SiloConnectionOptions>>(new ConfigureOptions<SiloConnectionOptions>(options =>
    {
        // A connection between silos is delayed or broken only at the side that opened it.
        options.ConfigureSiloOutboundConnection(b => b.Use(next => context => RunAsync(context, next, self, TargetOf(context))));
        options.ConfigureSiloInboundConnection(b => b.Use(next => context => RunAsync(context, next, self, self)));
        options.ConfigureGatewayInboundConnection(b => b.Use(next => context => RunAsync(context, next, Client, self)));
    })));

    private static (int, int) Pair(int a, int b) => (Math.Min(a, b), Math.Max(a, b));

    private int TargetOf(ConnectionContext context) => servers.Single(s => s.SiloPort == ((IPEndPoint)context.RemoteEndPoint!).Port).Id.Value;

    private async Task RunAsync(ConnectionContext context, ConnectionDelegate next, int from, int to)
    {
        _connections[context] = (from, to);
        try
        {
            if (IsBroken((from, to)))
            {
                context.Abort();
                throw new ConnectionAbortedException("the network is partitioned");
            }

            if (from != to)
            {
                context.Transport = new PausableTransport(context.Transport, () => WaitWhilePausedAsync(from, to) is { IsCompleted: false } held ? held.WaitAsync(context.ConnectionClosed) : Task.CompletedTask);
            }

            await next(context).ConfigureAwait(false);
        }
        finally
        {
            _connections.TryRemove(context, out _);
        }
    }

    private void Change(Action change)
    {
        lock (_lock)
        {
            change();
        }

        Break(IsBroken);
    }

    private void Break(Func<(int From, int To), bool> which)
    {
        foreach (var (context, ends) in _connections)
        {
            if (which(ends))
            {
                context.Abort();
            }
        }
    }

    private void Resume((int, int)[] gates)
    {
        lock (_lock)
        {
            foreach (var gate in gates)
            {
                if (_held.Remove(gate, out var released))
                {
                    released.TrySetResult();
                }
            }
        }
    }

    private Task? Gate(int from, int to) => (_held.GetValueOrDefault(Pair(from, to)) ?? _held.GetValueOrDefault((from, from)) ?? _held.GetValueOrDefault((to, to)))?.Task;

    private bool IsBroken((int From, int To) ends)
    {
        lock (_lock)
        {
            return _dead.Contains(ends.From) || _dead.Contains(ends.To) || _cuts.Contains(Pair(ends.From, ends.To));
        }
    }
}

/// <summary>A connection that remains open at both ends while the test delays its data.</summary>
/// <param name="transport">The connection.</param>
/// <param name="pass">Completes when data may pass.</param>
internal sealed class PausableTransport(IDuplexPipe transport, Func<Task> pass) : IDuplexPipe
{
    public PipeReader Input { get; } = new PausablePipeReader(transport.Input, pass);

    public PipeWriter Output { get; } = new PausablePipeWriter(transport.Output, pass);

    private sealed class PausablePipeReader(PipeReader reader, Func<Task> pass) : PipeReader
    {
        public override void AdvanceTo(SequencePosition consumed) => reader.AdvanceTo(consumed);

        public override void AdvanceTo(SequencePosition consumed, SequencePosition examined) => reader.AdvanceTo(consumed, examined);

        public override void CancelPendingRead() => reader.CancelPendingRead();

        public override void Complete(Exception? exception = null) => reader.Complete(exception);

        public override ValueTask CompleteAsync(Exception? exception = null) => reader.CompleteAsync(exception);

        public override async ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default)
        {
            var result = await reader.ReadAsync(cancellationToken).ConfigureAwait(false);
            await pass().WaitAsync(cancellationToken).ConfigureAwait(false);
            return result;
        }

        public override bool TryRead(out ReadResult result)
        {
            if (pass().IsCompletedSuccessfully)
            {
                return reader.TryRead(out result);
            }

            result = default;
            return false;
        }
    }

    private sealed class PausablePipeWriter(PipeWriter writer, Func<Task> pass) : PipeWriter
    {
        public override void Advance(int bytes) => writer.Advance(bytes);

        public override void CancelPendingFlush() => writer.CancelPendingFlush();

        public override void Complete(Exception? exception = null) => writer.Complete(exception);

        public override ValueTask CompleteAsync(Exception? exception = null) => writer.CompleteAsync(exception);

        public override async ValueTask<FlushResult> FlushAsync(CancellationToken cancellationToken = default)
        {
            await pass().WaitAsync(cancellationToken).ConfigureAwait(false);
            return await writer.FlushAsync(cancellationToken).ConfigureAwait(false);
        }

        public override Memory<byte> GetMemory(int sizeHint = 0) => writer.GetMemory(sizeHint);

        public override Span<byte> GetSpan(int sizeHint = 0) => writer.GetSpan(sizeHint);
    }
}

/// <summary>
/// Reserves free loopback ports until this object is disposed of, so that a restarted server gets its previous ports. Each port is bound to a
/// socket that does not listen, and a server can still bind the same port. The operating system does not assign such a port to a request for
/// any free port, or to an outgoing connection. Only Linux shares ports in this way.
/// Other systems get ports below the range that they assign. There a UDP socket with the same number keeps other tests
/// from choosing the port, also in other processes.
/// </summary>
internal sealed class ReservedPorts : IDisposable
{
    private const int FirstPort = 23_000;
    private const int LastPort = 32_767;
    private const int MaxAttempts = 1_000;

    private readonly Socket[] _sockets;

    public ReservedPorts(int count)
    {
        _sockets = [.. Enumerable.Range(0, count)
            .Select(_ => CurrentPlatform.IsLinux ? Bind(ProtocolType.Tcp, 0) : Claim())];
        Ports = [.. _sockets.Select(s => ((IPEndPoint)s.LocalEndPoint!).Port)];
    }

    public IReadOnlyList<int> Ports { get; }

    public void Dispose() => Array.ForEach(_sockets, s => s.Dispose());

    /// <summary>Returns a UDP socket whose port is free for TCP.</summary>
    internal static Socket Claim()
    {
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            Socket? claim = null;
            try
            {
                var port = Random.Shared.Next(FirstPort, LastPort + 1);
                claim = Bind(ProtocolType.Udp, port);
                Bind(ProtocolType.Tcp, port).Dispose();
                return claim;
            }
            catch (SocketException)
            {
                claim?.Dispose();
            }
        }

        throw new IOException($"no port from {FirstPort} to {LastPort} is free: dispose of unused test servers");
    }

    private static Socket Bind(ProtocolType protocol, int port)
    {
        var type = protocol == ProtocolType.Tcp ? SocketType.Stream : SocketType.Dgram;
        var socket = new Socket(AddressFamily.InterNetwork, type, protocol);
        try
        {
            socket.Bind(new IPEndPoint(IPAddress.Loopback, port));
            return socket;
        }
        catch (SocketException)
        {
            socket.Dispose();
            throw;
        }
    }
}
