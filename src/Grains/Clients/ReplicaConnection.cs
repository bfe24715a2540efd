using System.Net;
using System.Security.Cryptography;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Replica;

namespace GrainKeeper.Grains.Clients;

/// <summary>A client's connection to a replica: passes frames from the client's endpoint to the replica's event loop, and limits how many are queued.</summary>
internal sealed class ReplicaConnection(
    ReplicaEventLoop loop, ConnectionId id, IPAddress address, string? certificate, int keptResults, IConnectionSink sink, LargeRequestLimiter largeRequestLimiter, (int Requests, long Bytes) maxQueued) : IReplicaConnection
{
    private const int KeepAliveInterval = 500;

    private readonly InputBudget _queuedRequests = new(maxQueued.Requests);
    private readonly InputBudget _queuedBytes = new(maxQueued.Bytes);
    private LargeRequestLimiter.Client? _large; // Made for the first large request: most clients never send one.
    private long _refused;
    private int _ended;

    /// <inheritdoc/>
    public ConnectionId Id => id;

    /// <summary>The client's address.</summary>
    public IPAddress Address => address;

    /// <summary>The subject of the client's verified certificate, or null.</summary>
    public string? Certificate => certificate;

    /// <summary>The credentials that the client has already proven elsewhere; null if it must authenticate here.</summary>
    public Credentials? VerifiedCredentials { get; init; }

    /// <summary>What the client states about itself.</summary>
    public ClientName Name { get; init; } = ClientName.None;

    /// <summary>The client's SASL exchange; null until the client starts one.</summary>
    public ISaslExchange? Proof { get; set; }

    /// <summary>The number of replies that a session created by this client stores.</summary>
    public int KeptResults => keptResults;

    /// <summary>Receives the output. Used by the loop only.</summary>
    public IConnectionSink Sink => sink;

    /// <summary>Whether output was written but not flushed. Used by the loop only.</summary>
    public bool NeedsFlush { get; set; }

    private bool Ended => Volatile.Read(ref _ended) != 0;

    /// <inheritdoc/>
    public bool TryPost(IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        if (Ended)
        {
            return false;
        }

        // Inline only if no earlier frames are queued, to keep the order.
        if (frames.Count == 0 || (_queuedRequests.Used == 0 && loop.TryHandleInline(this, frames)))
        {
            return true;
        }

        var bytes = BytesOf(frames);
        if ((bytes > ServerLimits.LargeRequest && !HasTurn(frames, bytes)) || !_queuedRequests.TryTake(frames.Count))
        {
            return false;
        }

        if (!_queuedBytes.TryTake(bytes))
        {
            _queuedRequests.Return(frames.Count);
            return false;
        }

        if (loop.Clients.HasCapacity(bytes))
        {
            _large?.OnPosting();
            if (loop.Clients.TryPost(new ReplicaInput.ClientFrames(id, frames), bytes))
            {
                return true;
            }
        }

        Taken(frames);
        _refused = bytes;
        return false;
    }

    /// <inheritdoc/>
    public async ValueTask<bool> WaitToPostAsync(CancellationToken cancellationToken)
    {
        var touchedAt = Environment.TickCount64;
        while (!Ended)
        {
            if (_large?.PendingAdmission is { } turn)
            {
                await Task.WhenAny(turn, Task.Delay(KeepAliveInterval, cancellationToken)).ConfigureAwait(false);
                cancellationToken.ThrowIfCancellationRequested();
                largeRequestLimiter.ReleaseStalled();
                KeepAlive();
                continue;
            }

            // Wait until none of this client's frames are queued, because a batch of any size is then admitted. While
            // some are still queued, posting might fail again.
            if (loop.Clients.HasCapacity(_refused) && _queuedRequests.Used == 0 && _queuedBytes.Used == 0)
            {
                return true;
            }

            await Task.Delay(2, cancellationToken).ConfigureAwait(false);
            if (Environment.TickCount64 - touchedAt >= KeepAliveInterval)
            {
                // The server does not read the client's pings during this wait, so keep the session alive explicitly.
                touchedAt = Environment.TickCount64;
                KeepAlive();
            }
        }

        return false;
    }

    /// <inheritdoc/>
    public void KeepAlive()
    {
        if (!Ended)
        {
            loop.Clients.Touch(id);
        }
    }

    /// <inheritdoc/>
    public void Close()
    {
        if (End())
        {
            loop.Clients.ConnectionGone(this);
        }
    }

    /// <summary>Called when the loop has taken posted frames from the queue.</summary>
    public void Taken(IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        _queuedRequests.Return(frames.Count);
        _queuedBytes.Return(BytesOf(frames));
    }

    /// <summary>Called when something was sent to the client.</summary>
    public void Answered() => _large?.Answered();

    /// <summary>Ends the connection: it accepts no more frames.</summary>
    /// <returns>False when the connection had already ended.</returns>
    public bool End()
    {
        var first = Interlocked.Exchange(ref _ended, 1) == 0;
        _large?.End();
        return first;
    }

    /// <summary>The size of frames.</summary>
    public static long BytesOf(IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        long bytes = 0;
        for (var i = 0; i < frames.Count; i++)
        {
            bytes += frames[i].Length;
        }

        return bytes;
    }

    private bool HasTurn(IReadOnlyList<ReadOnlyMemory<byte>> frames, long bytes)
    {
        if (_large is null)
        {
            // The exchange is a full fence, so either End sees the new value of _large, or this thread sees that the connection has ended.
            Interlocked.Exchange(ref _large, new LargeRequestLimiter.Client(largeRequestLimiter));
            if (Ended)
            {
                _large.End();
            }
        }

        return _large.TryAdmit(frames, bytes);
    }
}

/// <summary>Numbers the connections. No number is used twice, not even after a restart of the process, so a client's call never reaches the connection of another client.</summary>
internal static class ConnectionIdGenerator
{
    // The first number of a process is random. It is not derived from the clock, because the clock may show the same time at two starts.
    private static long _last = (1L << 60) + (RandomNumberGenerator.GetInt32(int.MaxValue) * (1L << 28));

    public static ConnectionId Next() => new(Interlocked.Increment(ref _last));
}
