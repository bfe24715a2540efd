using System.Data;
using System.Data.Common;
using System.Threading.Channels;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A few sessions that only finish prepared branches, so they never wait for a row. They stay open, because requests
/// that wait for those rows may take all other places of the server. Thread-safe.
/// </summary>
/// <remarks>
/// Each database and user has up to four such sessions. A prepared branch keeps its own session instead, read-only,
/// behind PgBouncer, in MariaDB, in MySQL without xa_detach_on_prepare, in JoinAsync without HTTP, after SET ROLE, and
/// while no session of this pool is free.
/// </remarks>
internal sealed class FinishingPool : IDisposable
{
    /// <summary>The maximum number of sessions. The pool grows only while all are busy.</summary>
    public const int Size = 4;

    private static readonly TimeSpan OpeningLimit = TimeSpan.FromSeconds(15);

    // The time after a failed opening until the next one, and between checks that a session is left.
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(250);

    private readonly Lock _lock = new();
    private readonly Channel<DbConnection> _idle = Channel.CreateBounded<DbConnection>(Size);
    private Task<Opening> _opening = Task.FromResult(Opening.Done);
    private long _failedAt;
    private int _sessions;
    private int _users;

    private enum Opening
    {
        Done,
        Full,
        Failed,
    }

    /// <summary>Whether branches wait for a session. Others then finish sooner in their own.</summary>
    public bool IsBusy => Volatile.Read(ref _users) > Size;

    /// <summary>Completes when the latest opening of a session has ended.</summary>
    public Task Opened => Volatile.Read(ref _opening);

    private bool IsEmpty => Volatile.Read(ref _sessions) == 0;

    /// <summary>Returns whether the pool has a session, and opens the first one if necessary. Never throws.</summary>
    public async Task<bool> OpenAsync(IFinishingSource source) =>
        !IsEmpty || await GrowAsync(source).OnPool() == Opening.Done;

    /// <summary>Runs statements, and repeats them if their session was lost. Waits while the server is full.</summary>
    /// <returns>False if the server cannot be reached in this way.</returns>
    public async Task<bool> TryUseAsync(IFinishingSource source, Func<DbConnection, Task> use, CancellationToken token)
    {
        Interlocked.Increment(ref _users);
        try
        {
            return await UseAsync(source, use, token).OnPool();
        }
        finally
        {
            Interlocked.Decrement(ref _users);
        }
    }

    /// <summary>Closes the sessions, also one that is still opening.</summary>
    public void Dispose()
    {
        _idle.Writer.TryComplete();
        while (_idle.Reader.TryRead(out var session))
        {
            Close(session);
        }
    }

    private async Task<bool> UseAsync(IFinishingSource source, Func<DbConnection, Task> use, CancellationToken token)
    {
        for (var losses = 0; losses <= Size && await TakeAsync(source, token).OnPool() is { } session; losses++)
        {
            try
            {
                await use(session).OnPool();
                return true;
            }
            catch (Exception) when (session.State != ConnectionState.Open && !token.IsCancellationRequested)
            {
                continue;
            }
            finally
            {
                Put(session);
            }
        }

        return false;
    }

    private async Task<DbConnection?> TakeAsync(IFinishingSource source, CancellationToken token)
    {
        while (true)
        {
            token.ThrowIfCancellationRequested();
            if (_idle.Reader.TryRead(out var session))
            {
                return session;
            }

            var growing = GrowAsync(source);
            if (IsEmpty && await growing.WaitAsync(token).OnPool() == Opening.Failed)
            {
                return null;
            }

            using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
            ProgramContext.CancelAfter(limit, Pause);
            var reading = _idle.Reader.ReadAsync(limit.Token).AsTask();
            await reading.EndedOnPool();
            if (!reading.IsCanceled)
            {
                return await reading.OnPool();
            }
        }
    }

    /// <summary>Begins to open a session, unless one is opening, has just failed, or would be too many.</summary>
    private Task<Opening> GrowAsync(IFinishingSource source)
    {
        lock (_lock)
        {
            var isDue = _opening.IsCompleted && _sessions < Size
                && ProgramContext.Time.GetElapsedTime(_failedAt) >= Pause;
            return _opening = isDue ? Task.Run(() => AddAsync(source)) : _opening;
        }
    }

    private async Task<Opening> AddAsync(IFinishingSource source)
    {
        var result = Opening.Failed;
        try
        {
            using var limit = new CancellationTokenSource(OpeningLimit, ProgramContext.Time);
            if (await source.OpenAsync(limit.Token).OnPool() is { } session)
            {
                Interlocked.Increment(ref _sessions);
                Put(session);
                return Opening.Done;
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            result = source.IsFull(e) ? Opening.Full : Opening.Failed;
        }

        _failedAt = ProgramContext.Time.GetTimestamp();
        return result;
    }

    private void Put(DbConnection session)
    {
        if (session.State != ConnectionState.Open || !_idle.Writer.TryWrite(session))
        {
            Close(session);
        }
    }

    private void Close(DbConnection session)
    {
        Interlocked.Decrement(ref _sessions);
        _ = CloseAsync();

        async Task CloseAsync() => await session.DisposeAsync().AsTask().EndedOnPool();
    }
}
