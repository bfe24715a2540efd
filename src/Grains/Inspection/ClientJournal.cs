using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Inspection;

/// <summary>
/// Remembers the clients of a tree's sessions for as long as the log has their changes. It stores the records of this
/// server's clients in <see cref="ClientFiles"/>, and sends copies to the other servers. They are no part of the
/// replicated state, so no request waits for them, and no failure here affects the replica. Thread-safe.
/// </summary>
internal sealed class ClientJournal(TreeContext context, ReplicaHost replica, ILogger logger) : IAsyncDisposable
{
    // The names are not in the log, because earlier versions must be able to read it. Each record has the last applied
    // zxid, so each change gets the identities of its time. A new file begins with the sessions that still exist. Full
    // files are deleted if the log no longer reaches back to them, beyond MaxBytes, or if the disk is nearly full.
    private const int FileBytes = 256 * 1024;
    private const long MaxBytes = 256 * 1024 * 1024;
    private const int MaxPending = 50_000;
    private const int MaxCopiedBytes = 16 * 1024 * 1024;
    private const int RecordsPerCall = 1_000;

    // In ms. Each batch calls all servers, so batches are rare while many clients connect.
    private const int PausePerRecord = 25;
    private const int MaxPause = 2_000;

    private static readonly TimeSpan DiskTimeout = TimeSpan.FromSeconds(1);

    private readonly ClientFiles _files = new(context.Directory);
    private readonly Lock _disk = new();
    private readonly Lock _gate = new();
    private readonly TaskCompletionSource _closing = new(TaskCreationOptions.RunContinuationsAsynchronously);

    // The frames of the current file. Queries are rare, so they search these, and a session costs no index entry.
    private readonly List<byte[]> _current = [];
    private readonly List<SessionClient> _own = [];
    private readonly List<byte[]> _copies = [];
    private long _copiedBytes;
    private Task? _writing;
    private volatile bool _isLoaded;
    private bool _hasFailed;
    private long _bytesUntilRoll = FileBytes;

    /// <summary>Queues a record of this server. Never blocks.</summary>
    public void Add(SessionClient client)
    {
        lock (_gate)
        {
            if (_own.Count < MaxPending && TryBeginWriting())
            {
                _own.Add(client);
            }
        }
    }

    /// <summary>Queues the framed records of another server. Never blocks.</summary>
    public void AddCopies(byte[] frames)
    {
        lock (_gate)
        {
            if (frames.Length > 0 && _copiedBytes + frames.Length <= MaxCopiedBytes && TryBeginWriting())
            {
                _copies.Add(frames);
                _copiedBytes += frames.Length;
            }
        }
    }

    /// <summary>Gives sessions without a connected client their last known one. May read the disk.</summary>
    public IEnumerable<SessionDetails> Complete(IReadOnlyCollection<SessionDetails> sessions)
    {
        Load();
        var unnamed = sessions.Where(s => s.Client is null).Select(s => s.Id).ToHashSet();
        var latest = FindLatest(ReadMemory(unnamed.Contains));
        return sessions.Select(s => s.Client is null ? s with { Client = latest.GetValueOrDefault(s.Id) } : s);
    }

    /// <summary>Returns the client that each session had at a transaction, or null. Reads the disk.</summary>
    public SessionClient?[] Find(long[] sessions, long[] zxids)
    {
        var found = new SessionClient?[sessions.Length];
        var places = Enumerable.Range(0, sessions.Length).ToLookup(i => sessions[i]);
        Consider(ReadMemory(places.Contains));
        UseDisk(() => Consider(_files.Read(zxids)));
        return found;

        void Consider(IEnumerable<SessionClient> clients)
        {
            foreach (var client in clients)
            {
                foreach (var i in places[client.Session].Where(i => client.Since < zxids[i]))
                {
                    found[i] = found[i]?.Order.CompareTo(client.Order) > 0 ? found[i] : client;
                }
            }
        }
    }

    /// <summary>Writes the queued records, unless the disk hangs.</summary>
    public async ValueTask DisposeAsync()
    {
        Task writing;
        lock (_gate)
        {
            _closing.TrySetResult();
            writing = _writing ?? Task.CompletedTask;
        }

        await writing.WaitAsync(DiskTimeout).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static Dictionary<long, SessionClient> FindLatest(IEnumerable<SessionClient> clients)
    {
        var latest = new Dictionary<long, SessionClient>();
        foreach (var client in clients)
        {
            if (latest.GetValueOrDefault(client.Session)?.Order.CompareTo(client.Order) is not > 0)
            {
                latest[client.Session] = client;
            }
        }

        return latest;
    }

    private bool TryBeginWriting()
    {
        if (_closing.Task.IsCompleted)
        {
            return false;
        }

        _writing ??= BackgroundScheduler.Names.CallAsync(WriteAsync).Unwrap();
        return true;
    }

    private async Task WriteAsync()
    {
        while (PeekPending() is var (own, copies))
        {
            var frames = own.Chunk(RecordsPerCall).Select(ClientFiles.Frame).ToList();
            Send(frames);
            frames.AddRange(copies);
            Load();
            lock (_gate)
            {
                _own.RemoveRange(0, own.Length);
                _copies.RemoveRange(0, copies.Length);
                _copiedBytes -= copies.Sum(c => c.Length);
                frames.ForEach(Remember);
            }

            UseDisk(() => frames.ForEach(_files.Append));
            if (!_closing.Task.IsCompleted)
            {
                await (Interlocked.Read(ref _bytesUntilRoll) < 0 ? RollAsync() : Task.CompletedTask);
                await Task.WhenAny(_closing.Task, Task.Delay(Math.Min(MaxPause, (own.Length + 1) * PausePerRecord)));
            }
        }
    }

    private (SessionClient[] Own, byte[][] Copies)? PeekPending()
    {
        lock (_gate)
        {
            _writing = _own.Count + _copies.Count == 0 ? null : _writing;
            return _writing is null ? null : (_own.ToArray(), _copies.ToArray());
        }
    }

    private void Send(List<byte[]> frames)
    {
        var peers = context.Ensemble.Quorum.Members.Where(m => m.Role != MemberRole.Witness).Select(m => m.Id)
            .Where(peer => peer != context.Self && context.Liveness.IsUp(peer));
        foreach (var bytes in frames)
        {
            foreach (var peer in peers)
            {
                // A lost copy is not repeated, because queries ask all servers.
                Task.Run(() => SendAsync(peer, bytes)).Ignore();
            }
        }
    }

    private async Task SendAsync(ServerId peer, byte[] records) => await context.Grains
        .GetGrain<IServerMonitorGrain>(ServerGrainKey.Format(TreeName.Root, peer))
        .AddClients(
            new DelegatedCredentialsSigner(context.Options).Create(peer, Credentials.Server), context.Tree, records);

    private async Task RollAsync()
    {
        if (await replica.InspectAsync(core => Tuple.Create(core.Status.LastApplied, core.Queries.ListSessionIds()))
            is not var (applied, ids))
        {
            return;
        }

        // A record may arrive before this server has applied the creation of its session.
        var sessions = ids.ToHashSet();
        var living = ClientFiles.Frame(FindLatest(ReadMemory(static _ => true)).Values
            .Where(client => sessions.Contains(client.Session) || client.Opened > applied.Value));
        lock (_gate)
        {
            _current.Clear();
            _current.Add(living);
        }

        Interlocked.Exchange(ref _bytesUntilRoll, Math.Max(FileBytes, living.Length));
        UseDisk(() =>
        {
            _files.Purge(replica.Storage?.Oldest ?? Zxid.Zero, context.Capacity.IsDiskShort ? 0 : MaxBytes);
            _files.Roll(applied, living);
        });
    }

    /// <summary>Returns the records of the current file, and the queued ones.</summary>
    private IEnumerable<SessionClient> ReadMemory(Func<long, bool> isWanted)
    {
        lock (_gate)
        {
            byte[][] frames = [.. _current, .. _copies];
            return frames.SelectMany(bytes => ClientFiles.Parse(bytes, isWanted))
                .Concat(_own.ToArray().Where(client => isWanted(client.Session)));
        }
    }

    private void Remember(byte[] frames)
    {
        Interlocked.Add(ref _bytesUntilRoll, -frames.Length);
        lock (_gate)
        {
            _current.Add(frames);
        }
    }

    private void Load()
    {
        if (!_isLoaded)
        {
            UseDisk(() => Remember(ClientFiles.Frame(_files.Read())));
            _isLoaded = true;
        }
    }

    private void UseDisk(Action action)
    {
        lock (_disk)
        {
            try
            {
                action();
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                logger.Log(
                    _hasFailed ? LogLevel.Debug : LogLevel.Warning,
                    "Tree {Tree}: the history may lack the names of clients: {Reason}",
                    context.Tree,
                    e.Message);
                _hasFailed = true;
            }
        }
    }
}
