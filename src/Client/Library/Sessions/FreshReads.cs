using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Makes a session see changes that were not ordered with its requests: those of a transaction, and those of the last
/// holder of another session's lock. After a mark, its reads are linearizable until one of them is answered.
/// </summary>
/// <remarks>
/// The session's server may still be behind its leader after a commit. The process's other sessions with the same
/// ClusterId are marked too: after a commit that has waited for all participants and may have changed nodes, and after
/// the acquisition of a lock.
/// </remarks>
internal sealed class FreshReads
{
    private static readonly ConcurrentDictionary<string, StrongBox<long>> _ofProcess = new(StringComparer.Ordinal);

    // The marks for all sessions of this process with the ensemble, and the further ones for this session.
    private readonly StrongBox<long> _shared;
    private long _own;

    // Sums of both: at the last own mark, and when the last answered linearizable read was sent.
    private long _lastOwn;
    private long _confirmed;

    internal FreshReads(GrainKeeperClientOptions options)
    {
        _shared = ProgramContext.Active?.Marks ?? _ofProcess.GetOrAdd(options.ClusterId, static _ => new());

        // The creation of the session follows all earlier changes.
        _confirmed = _shared.Value;
    }

    /// <summary>Makes this session see all that its tree has applied. Thread-safe.</summary>
    internal void Mark()
    {
        lock (_shared)
        {
            Volatile.Write(ref _lastOwn, Interlocked.Increment(ref _own) + Volatile.Read(ref _shared.Value));
        }
    }

    /// <summary>Does the same for the program's reads in all sessions with the ensemble. Thread-safe.</summary>
    internal void MarkAll() => Interlocked.Increment(ref _shared.Value);

    /// <summary>Like <see cref="MarkAll"/>, without this session. Runs on its scheduler.</summary>
    internal void MarkOthers()
    {
        MarkAll();
        Interlocked.Decrement(ref _own);
    }

    /// <summary>Notes that a request is sent, and returns whether it must be linearizable.</summary>
    internal bool Send(PendingRequest request)
    {
        var marks = Volatile.Read(ref _own) + Volatile.Read(ref _shared.Value);
        var isNeeded = (request.IsInternal ? Volatile.Read(ref _lastOwn) : marks) > _confirmed && request is
        {
            IsRead: true,
            Consistency: not ReadConsistency.Eventual,
            Type: not (OpCode.Sync or OpCode.ResumeWatches or OpCode.GetHistory),
        };
        request.Marks = isNeeded ? marks : 0;
        return isNeeded;
    }

    /// <summary>Notes an answer. A session never sees older state afterwards.</summary>
    internal void Answered(PendingRequest request, ErrorCode error) =>
        _confirmed = error is ErrorCode.Ok or ErrorCode.NoNode ? Math.Max(_confirmed, request.Marks) : _confirmed;
}
