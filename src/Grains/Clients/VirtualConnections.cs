using System.Collections.Concurrent;
using System.Net;
using System.Security.Cryptography;
using GrainKeeper.Common.Jute;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Replica;

namespace GrainKeeper.Grains.Clients;

/// <summary>The connections of native clients (clients that connect through Orleans) to one replica.</summary>
internal sealed class VirtualConnections(int maxFrame, long maxQueuedBytes, ClientMemoryLimiter memory)
{
    private const int PauseWait = 1_000;
    private const int SweepInterval = 5_000;
    private const int MaxConnections = 100_000;

    private readonly ConcurrentDictionary<long, VirtualConnection> _connections = new();
    private ITimer? _sweeper;

    /// <summary>
    /// Opens a connection, and returns its handle; −1 when the replica currently accepts none. The handle is random,
    /// because any caller that knows it can use the connection's session.
    /// </summary>
    /// <exception cref="InvalidOperationException">The client is too old.</exception>
    public long Open(ReplicaHost replica, VirtualConnectionOptions client)
    {
        if (OldestRelease.FindRefusalOfClient(client.Version) is { } refusal)
        {
            throw new InvalidOperationException(refusal);
        }

        if (_connections.Count >= MaxConnections)
        {
            return -1;
        }

        // A native client can claim any address, so its connection must not match any ip ACL.
        var virtualConnection = new VirtualConnection(maxFrame, maxQueuedBytes, memory);
        var name = new ClientName(client.Description, client.Host, client.ProcessId, client.Version);
        if (replica.Open(IPAddress.None, null, virtualConnection, client.KeptResults, name: name) is not { } connection)
        {
            return -1;
        }

        virtualConnection.Connection = connection;
        long handle;
        do
        {
            handle = BitConverter.ToInt64(RandomNumberGenerator.GetBytes(sizeof(long))) & long.MaxValue;
        }
        while (!_connections.TryAdd(handle, virtualConnection));

        _sweeper ??= TimeProvider.System.CreateTimer(
            _ => Sweep(), null, TimeSpan.FromMilliseconds(SweepInterval), TimeSpan.FromMilliseconds(SweepInterval));
        return handle;
    }

    public Task<SendOutcome> SendAsync(long id, FrameBatch batch) =>
        _connections.TryGetValue(id, out var connection) ? connection.SendAsync(batch, PauseWait) : Task.FromResult(SendOutcome.Closed);

    public async Task<ReceivedBatch> ReceiveAsync(long id, long after, int waitMilliseconds, CancellationToken cancellationToken)
    {
        if (!_connections.TryGetValue(id, out var connection))
        {
            return new ReceivedBatch(0, [], "the server does not know the connection: it was closed, or the server has restarted");
        }

        var batch = await connection.ReceiveAsync(after, Math.Clamp(waitMilliseconds, 0, VirtualConnectionOptions.MaxWait), cancellationToken);
        if (connection.Finished)
        {
            _connections.TryRemove(id, out _);
        }

        return batch;
    }

    public void Close(long id)
    {
        if (_connections.TryRemove(id, out var connection))
        {
            connection.Abort("the client closed it");
            connection.ReleaseMemory();
        }
    }

    /// <summary>Closes all connections permanently.</summary>
    public void CloseAll()
    {
        _sweeper?.Dispose();
        foreach (var connection in _connections.Values)
        {
            connection.Abort("the server stops");
            connection.ReleaseMemory();
        }

        _connections.Clear();
    }

    private void Sweep()
    {
        var limit = Environment.TickCount64 - VirtualConnectionOptions.IdleLimit;
        foreach (var (id, connection) in _connections)
        {
            if (connection.LastUsed < limit && _connections.TryRemove(id, out _))
            {
                connection.Abort($"the client has made no call for {VirtualConnectionOptions.IdleLimit} ms");
                connection.ReleaseMemory();
            }
        }
    }
}
