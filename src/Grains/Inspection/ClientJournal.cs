using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Inspection;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Replicas;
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
    private const int FileBytes = 256 * 1024;
    private const long MaxBytes = 256 * 1024 * 1024;
    private const int MaxPending = 50_000;
    private const int RecordsPerCall = 1_000;

    // In ms. Each batch calls all servers, so batches are rare while many clients connect.
    private const int PausePerRecord = 25;
    private const int MaxPause = 2_000;

    private static readonly TimeSpan DiskTimeout = TimeSpan.FromSeconds(1);

    private readonly ClientFiles _files = new(context.Directory);
    private readonly Lock _disk = new();
    private readonly Lock _gate = new();
    private readonly Lock _index = new();
    private readonly TaskCompletionSource _closing = new(TaskCreationOptions.RunContinuationsAsynchronously);

    // The newest record of each session of the current file. Encoded, it takes a quarter of the memory.
    private readonly Dictionary<long, byte[]> _latest = [];
    private List<(SessionClient Client, bool IsOwn)> _pending = [];
    private Task? _writing;
    private volatile bool _isLoaded;
    private bool _hasFailed;
    private long _bytesUntilRoll = FileBytes;

    /// <summary>Queues a record of this server, or a copy from another one. Never blocks.</summary>
    public void Add(SessionClient client, bool isOwn)
    {
        lock (_gate)
        {
            if (!_closing.Task.IsCompleted && _pending.Count < MaxPending)
            {
                _pending.Add((client, isOwn));
                _writing ??= BackgroundScheduler.Names.CallAsync(WriteAsync).Unwrap();
            }
        }
    }

    /// <summary>Gives sessions without a connected client their last known one. May read the disk.</summary>
    public IEnumerable<SessionDetails> Complete(IEnumerable<SessionDetails> sessions)
    {
        Load();
        return sessions.Select(s => s.Client is null ? s with { Client = FindLatest(s.Id) } : s);
    }

    /// <summary>Returns the client that each session had at a transaction, or null. Reads the disk.</summary>
    public SessionClient?[] Find(long[] sessions, long[] zxids)
    {
        var found = new SessionClient?[sessions.Length];
        var places = Enumerable.Range(0, sessions.Length).ToLookup(i => sessions[i]);
        SessionClient[] pending;
        lock (_gate)
        {
            pending = [.. _pending.Select(p => p.Client)];
        }

        Consider(pending);
        UseDisk(() => Consider(_files.Read(zxids)));
        Consider(places.Select(p => FindLatest(p.Key)).OfType<SessionClient>());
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

    private async Task WriteAsync()
    {
        while (PeekPending() is { } batch)
        {
            var records = batch.ConvertAll(p => p.Client.Encode());
            Send(records.Where((_, i) => batch[i].IsOwn));
            Load();
            for (var i = 0; i < batch.Count; i++)
            {
                Remember(batch[i].Client, records[i]);
            }

            UseDisk(() => _files.Append(records));
            lock (_gate)
            {
                // Until now, Find needed the records in the queue.
                _pending = _pending[batch.Count..];
            }

            if (!_closing.Task.IsCompleted)
            {
                await (Interlocked.Read(ref _bytesUntilRoll) < 0 ? RollAsync() : Task.CompletedTask);
                await Task.WhenAny(_closing.Task, Task.Delay(Math.Min(MaxPause, (batch.Count + 1) * PausePerRecord)));
            }
        }
    }

    private List<(SessionClient Client, bool IsOwn)>? PeekPending()
    {
        lock (_gate)
        {
            _writing = _pending.Count == 0 ? null : _writing;
            return _pending.Count == 0 ? null : [.. _pending];
        }
    }

    private void Send(IEnumerable<byte[]> records)
    {
        var peers = context.Ensemble.Quorum.Members.Where(m => m.Role != MemberRole.Witness).Select(m => m.Id)
            .Except(context.Liveness.Features.Lacking(PeerFeature.Inspection))
            .Where(peer => peer != context.Self && context.Liveness.IsUp(peer));
        foreach (var bytes in records.Chunk(RecordsPerCall).Select(ClientFiles.Frame))
        {
            foreach (var peer in peers)
            {
                // A lost copy is not repeated, because queries ask all servers.
                SendAsync(peer, bytes).Ignore();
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

        var sessions = ids.ToHashSet();
        byte[][] living;
        lock (_index)
        {
            foreach (var (session, record) in _latest)
            {
                // A record may arrive before this server has applied the creation of its session.
                if (!sessions.Contains(session) && SessionClient.Decode(record).Opened <= applied.Value)
                {
                    _latest.Remove(session);
                }
            }

            living = [.. _latest.Values];
        }

        Interlocked.Exchange(ref _bytesUntilRoll, Math.Max(FileBytes, living.Sum(r => (long)r.Length)));
        UseDisk(() =>
        {
            _files.Purge(replica.Storage?.Oldest ?? Zxid.Zero, context.Capacity.IsDiskShort ? 0 : MaxBytes);
            _files.Roll(applied, living);
        });
    }

    private SessionClient? FindLatest(long session)
    {
        lock (_index)
        {
            return _latest.TryGetValue(session, out var record) ? SessionClient.Decode(record) : null;
        }
    }

    private void Remember(SessionClient client, byte[] record)
    {
        Interlocked.Add(ref _bytesUntilRoll, -record.Length);
        lock (_index)
        {
            if (FindLatest(client.Session)?.Order.CompareTo(client.Order) is not > 0)
            {
                _latest[client.Session] = record;
            }
        }
    }

    private void Load()
    {
        if (!_isLoaded)
        {
            UseDisk(() => _files.Read().ToList().ForEach(client => Remember(client, client.Encode())));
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
            catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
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
