using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// The client connections of one replica. Admits the clients' requests to the queue of the <see cref="ReplicaEventLoop"/>, and carries out the core's effects on connections. Replies are collected until
/// <see cref="Flush"/>, which sends them to many clients together. Unless stated otherwise, methods are called by the event loop, or by the thread that runs inline in its place.
/// </summary>
internal sealed class ClientConnections(GrainKeeperServerOptions options, ClientMemoryLimiter memory, InputQueue<object> queue, ILogger logger)
{
    private readonly InputBudget _budget = new(options.MaxQueuedClientBatches);
    private readonly Dictionary<ConnectionId, ReplicaConnection> _connections = [];
    private readonly List<ReplicaConnection> _written = [];
    private readonly RefusalLog _refusals = new(logger);

    /// <summary>Whether frames are likely to be admitted. From any thread.</summary>
    /// <param name="bytes">Their size.</param>
    public bool HasCapacity(long bytes) => _budget.HasRoom && memory.CanAcceptRequests(bytes);

    /// <summary>Queues a client's frames. From any thread.</summary>
    /// <param name="frames">The frames.</param>
    /// <param name="bytes">Their size.</param>
    /// <returns>False when too much is queued, or the replica has ended.</returns>
    public bool TryPost(ReplicaInput.ClientFrames frames, long bytes)
    {
        if (!memory.CanAcceptRequests(bytes))
        {
            return false;
        }

        memory.AddRequests(bytes);
        if (queue.TryAdd(frames, _budget, 1))
        {
            return true;
        }

        memory.AddRequests(-bytes);
        return false;
    }

    /// <summary>Reports that a client is alive. From any thread.</summary>
    public void Touch(ConnectionId connection) => queue.Add(new ReplicaEvent.ClientActive(connection));

    /// <summary>Reports that a client has disconnected. From any thread.</summary>
    public void ConnectionGone(ReplicaConnection connection) => queue.Add(new ReplicaEvent.ClientDisconnected(connection));

    /// <summary>Releases the queue budget and the memory reserved for frames that have left the queue, whether they were handled or not.</summary>
    public void Release(ReplicaInput.ClientFrames frames)
    {
        _budget.Return(1);
        memory.AddRequests(-ReplicaConnection.BytesOf(frames.Frames));
    }

    /// <summary>Takes frames that have left the queue.</summary>
    /// <returns>False when their client has disconnected.</returns>
    public bool TryTake(ReplicaInput.ClientFrames frames)
    {
        Release(frames);
        if (!_connections.TryGetValue(frames.Connection, out var sender))
        {
            return false;
        }

        sender.Taken(frames.Frames);
        return true;
    }

    /// <summary>Whether a client is connected.</summary>
    public bool Has(ConnectionId connection) => _connections.ContainsKey(connection);

    /// <summary>Adds a client that has connected.</summary>
    public void Add(ReplicaConnection connection) => _connections.Add(connection.Id, connection);

    /// <summary>Removes a client that has disconnected. Nothing more is sent to it.</summary>
    /// <returns>False when it was removed before.</returns>
    public bool Remove(ReplicaConnection connection)
    {
        connection.NeedsFlush = false;
        return _connections.Remove(connection.Id);
    }

    /// <summary>Writes frames to a client; <see cref="Flush"/> sends them. A client that reads its replies too slowly is disconnected.</summary>
    public void Send(ReplicaEffect.SendToClient send)
    {
        if (!_connections.TryGetValue(send.Connection, out var connection))
        {
            return;
        }

        if (!connection.Sink.TryWrite(send.Bytes.Span))
        {
            Close(send.Connection, "the client reads its answers too slowly", CloseCause.Refused);
            queue.Add(new ReplicaInput.ConnectionClosed(send.Connection));
        }
        else if (!connection.NeedsFlush)
        {
            connection.NeedsFlush = true;
            _written.Add(connection);
        }
    }

    /// <summary>Sends what was written since the last call.</summary>
    public void Flush()
    {
        // Skips connections that were closed after the write, which are already flushed, and removed clients, which no longer read.
        for (var i = 0; i < _written.Count; i++)
        {
            if (_written[i].NeedsFlush)
            {
                _written[i].NeedsFlush = false;
                _written[i].Sink.Flush();
                _written[i].Answered();
            }
        }

        _written.Clear();
    }

    /// <summary>Stops or resumes reading from a client.</summary>
    public void Pause(ReplicaEffect.PauseReading pause)
    {
        if (_connections.TryGetValue(pause.Connection, out var connection))
        {
            connection.Sink.PauseReading(pause.Paused);
        }
    }

    /// <summary>Reports <see cref="ReplicaInput.OutputDrained"/> to the core when a client has received everything that was written to it.</summary>
    public void NotifyWhenDrained(ConnectionId connection)
    {
        var drained = new ReplicaInput.OutputDrained(connection);
        if (!_connections.TryGetValue(connection, out var client) || !client.Sink.NotifyWhenDrained(() => queue.Add(drained)))
        {
            queue.Add(drained);
        }
    }

    /// <summary>Verifies a client's SASL token and reports the answer to the core.</summary>
    public void Authenticate(ReplicaEffect.Authenticate request)
    {
        if (_connections.TryGetValue(request.Connection, out var client))
        {
            ThreadPool.UnsafeQueueUserWorkItem(static a => a.Clients.Verify(a.Client, a.Token), (Clients: this, Client: client, request.Token), preferLocal: false);
        }
    }

    /// <summary>Closes a connection after its pending output is sent.</summary>
    public void Close(ConnectionId id, string reason, CloseCause cause = CloseCause.Routine)
    {
        if (_connections.Remove(id, out var connection))
        {
            _refusals.Add(connection.Address, reason, cause);
            connection.NeedsFlush = false;
            connection.End();
            connection.Sink.Flush();
            connection.Sink.Close(reason);
        }
    }

    /// <summary>Closes all connections.</summary>
    public void CloseAll(string reason)
    {
        foreach (var id in _connections.Keys.ToList())
        {
            Close(id, reason);
        }
    }

    // On the thread pool, because Kerberos reads files. A client has at most one token in progress.
    private void Verify(ReplicaConnection client, ReadOnlyMemory<byte> token)
    {
        SaslAnswer answer;
        try
        {
            client.Proof ??= options.Sasl!.Begin();
            answer = client.Proof.Answer(token.Span);
        }
        catch (Exception error)
        {
            answer = new SaslAnswer(Failure: error.Message);
        }

        if (answer.Failure is { } failure)
        {
            logger.LogWarning("Client {Address} failed SASL authentication: {Reason}", client.Address, failure);
        }

        queue.Add(new ReplicaInput.Authenticated(client.Id, answer));
    }
}
