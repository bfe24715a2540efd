using System.Buffers;
using System.Collections.Concurrent;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Common.Wire;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>
/// Three servers with a clock that tests advance. Server n has acceptor n and one tree: "home", "a" or "b". Unlike
/// <see cref="TransactionHostHarness"/>, it keeps nothing per transaction but the product's own tables.
/// </summary>
internal sealed class MemoryHarness
    : ITransactionMessageRouter, IParticipantResourceResolver, IParticipantResource, IAsyncDisposable
{
    private static readonly string[] Names = ["home", "a", "b", "1", "2", "3"];
    private readonly Dictionary<string, (TransactionHost Host, TableLog Log)> _hosts = [];
    private readonly ConcurrentQueue<string> _failures = new();
    private long _epoch;
    private int _prepared;
    private int _applied;

    public MemoryHarness(long limit = 1L << 30, int timelineLines = 0)
    {
        Servers = [new(limit), new(limit), new(limit)];
        var commit = new CommitOptions
        {
            Retention = 600_000, VoteTimeout = 100_000, LockWait = 100_000, RoundTrip = 50_000, BundleWait = 0,
        };
        Options = new TransactionOptions { Commit = commit, MaxTimelineLines = timelineLines };
        foreach (var (index, name) in Names.Index())
        {
            var memory = Servers[index % Servers.Length];
            var context = new TransactionHostContext(
                name,
                index < Servers.Length ? name : null,
                (index % Servers.Length) + 1,
                Options,
                static (_, _) => true,
                this,
                this,
                (message, error) => _failures.Enqueue($"{message}\n{error}"),
                NullLogger.Instance)
            {
                Memory = memory,
            };
            _hosts[name] = (new TransactionHost(context), new TableLog(memory.OpenRecords()));
            Lead(name);
        }
    }

    public TransactionOptions Options { get; }

    public TransactionMemory[] Servers { get; }

    /// <summary>False for tables that know only what a replay of their logs shows.</summary>
    public bool KeepsClocks { get; init; } = true;

    /// <summary>The host that neither receives nor sends messages.</summary>
    public string? Down { get; set; }

    /// <summary>The number of calls that have locked a resource, and that have applied a commit.</summary>
    public (int Prepared, int Applied) Calls => (Volatile.Read(ref _prepared), Volatile.Read(ref _applied));

    public long Used => Servers.Sum(s => s.Used);

    /// <summary>The number of roles in all hosts and logs.</summary>
    public int Remembered => _hosts.Values.Sum(h => h.Host.RoleCount + h.Log.Count);

    /// <summary>The number of roles in all logs.</summary>
    public int Stored => _hosts.Values.Sum(h => h.Log.Count);

    /// <summary>The number of roles with a state machine.</summary>
    public int Machines => _hosts.Values.Sum(h => h.Host.Incarnation?.Roles.Count ?? 0);

    public TransactionHost this[string name] => _hosts[name].Host;

    public static TransactionRequest Request(CommitProtocol protocol, params string[] trees) => new(
        protocol,
        trees.ToDictionary(tree => new ParticipantId("account." + tree), _ => (ReadOnlyMemory<byte>)new byte[200]),
        protocol == CommitProtocol.PaxosCommit ? 3 : 0,
        protocol == CommitProtocol.PaxosCommit ? [1, 2, 3] : null);

    /// <summary>The number of roles in the log of a host.</summary>
    public int CountStored(string name) => _hosts[name].Log.Count;

    /// <summary>Starts a new incarnation of a host from its log.</summary>
    public void Lead(string name, Lineage lineage = default)
    {
        var (host, log) = _hosts[name];
        var records = log.Copy();
        host.Lead(log, ++_epoch, StoredTransactionRole.TakeUnsettled(records), lineage: lineage, settled: records);
    }

    /// <summary>Starts all hosts from snapshots of their logs.</summary>
    public void RestartAll()
    {
        foreach (var name in Names)
        {
            _hosts[name].Log.Reload();
            Lead(name);
        }
    }

    public async Task<TransactionAnswer> SubmitAsync(TransactionRequest request, bool waits = true)
    {
        var submissions = this["home"].Submissions;
        var id = TransactionId.Parse((await submissions.AllocateIdAsync()).Transaction!);
        TransactionAnswer answer;
        do
        {
            answer = await submissions.SubmitAsync(id, request, waits ? TransactionSubmission.MaxWait : 0);
        }
        while (waits && answer.Status == TransactionStatus.Running);
        return answer;
    }

    /// <summary>Commits transactions in groups of 50, a second apart. Returns the id of the last one.</summary>
    public async Task<TransactionId> CommitAsync(CommitProtocol protocol, int count)
    {
        TransactionAnswer[] answers = [];
        for (var i = 0; i < count; i += answers.Length)
        {
            answers = await Task.WhenAll(Enumerable.Range(0, 50).Select(_ => SubmitAsync(Request(protocol, "a", "b"))));
            Assert.All(answers, answer => Assert.Equal(TransactionStatus.Committed, answer.Status));
            await SkipAsync(1_000);
        }

        return TransactionId.Parse(answers[^1].Transaction!);
    }

    /// <summary>Lets the hosts exchange their messages, and then advances all clocks.</summary>
    public async Task SkipAsync(int milliseconds)
    {
        // Each turn lets every host handle what it had received before. No exchange has more steps.
        for (var turn = 0; turn < 20; turn++)
        {
            await Task.WhenAll(_hosts.Values.Select(h => h.Host.InvokeAsync(() => true)));
        }

        foreach (var tree in KeepsClocks ? Names[..Servers.Length] : [])
        {
            _hosts[tree].Log.Age(milliseconds);
        }

        await Task.WhenAll(_hosts.Values.Select(h => h.Host.SkipAsync(milliseconds)));
    }

    /// <summary>Advances the clocks in steps until a condition holds.</summary>
    public async Task SkipUntilAsync(int step, Func<bool> condition)
    {
        for (var steps = 0; !condition(); steps++)
        {
            if (steps == 2_000)
            {
                var roles = await Task.WhenAll(_hosts.Values.Select(h => h.Host.ListAsync(10_000)));
                var states = roles.SelectMany(r => r).CountBy(r => $"{r.Party} {r.State}");
                Assert.Fail($"{Machines} state machines, {Used} bytes: {string.Join(", ", states)}");
            }

            await SkipAsync(step);
        }
    }

    public void Send(TransactionDelivery delivery, TransactionDescriptor? terms)
    {
        var (id, from, to, _) = delivery.Envelope;
        if (NameOf(id, from) != Down && NameOf(id, to) != Down)
        {
            var bytes = new ByteBuffer();
            CommitBatchCodec.Append(bytes, delivery);
            var batch = new CommitBatch(1, 1, 1, bytes.Written.ToArray(), []);
            this[NameOf(id, to)].TryDeliver(CommitBatchCodec.Read(batch), bytes.Length);
        }
    }

    public IParticipantResource Find(ParticipantId participant) => this;

    public Task<TransactionInput.ResourcePrepared> PrepareAsync(
        TransactionId id, long incarnation, ReadOnlyMemory<byte> operations, int lockWait)
    {
        Interlocked.Increment(ref _prepared);
        var redo = new byte[operations.Length];
        new Random((int)id.Sequence).NextBytes(redo);

        // Like a grain with its own implementation, it has no claim, so its votes are never withdrawn.
        var vote = new TransactionInput.ResourcePrepared(TransactionVote.Yes, redo, default) { Claim = Guid.Empty };
        return Task.FromResult(vote);
    }

    public Task ApplyAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo)
    {
        Interlocked.Increment(ref _applied);
        return Task.CompletedTask;
    }

    public Task UndoAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> undo) => Task.CompletedTask;

    public async ValueTask DisposeAsync()
    {
        foreach (var (host, _) in _hosts.Values)
        {
            await host.DisposeAsync();
        }

        Assert.Empty(_failures);
    }

    private static string NameOf(TransactionId id, TransactionRole role) => role.Kind switch
    {
        TransactionRoleKind.Coordinator => id.Home,
        TransactionRoleKind.Participant => role.Participant.Name.Split('.')[1],
        _ => Names[2 + role.Number],
    };

    private sealed class TableLog(TransactionMemory.Account memory) : ITransactionRecordLog
    {
        private readonly Lock _gate = new();
        private TransactionRecordTable _table = new();

        public int Count => _table.RoleCount;

        public void Age(int milliseconds)
        {
            lock (_gate)
            {
                _table.Age(milliseconds);
            }
        }

        public void Reload()
        {
            lock (_gate)
            {
                var snapshot = new ArrayBufferWriter<byte>();
                new TransactionRecordSerializer(_table.SnapshotWithAges()).WriteNext(snapshot, int.MaxValue);
                TransactionRecordSerializer.Read(snapshot.WrittenSpan, _table = new());
            }
        }

        public TransactionRecordTable Copy()
        {
            lock (_gate)
            {
                return _table.Copy();
            }
        }

        public Task<bool> WriteAsync(long incarnation, KeyedTransactionRecord entry)
        {
            Append(incarnation, entry);
            return Task.FromResult(true);
        }

        public void Append(long incarnation, KeyedTransactionRecord entry)
        {
            var bytes = new ArrayBufferWriter<byte>();
            TransactionRecordCodec.Encode(bytes, entry);
            lock (_gate)
            {
                _table.Append(new TransactionRoleKey(entry.Id, entry.Role), bytes.WrittenSpan.ToArray());
                memory.Set(_table.MemoryBytes);
            }
        }

        public Task<IReadOnlyList<TransactionRecord>?> ReadAsync(long incarnation, TransactionRoleKey key)
        {
            lock (_gate)
            {
                return Task.FromResult<IReadOnlyList<TransactionRecord>?>(_table.Find(key)?.Records() ?? []);
            }
        }

        public void Forget(long incarnation, TransactionRoleKey key)
        {
            lock (_gate)
            {
                _table.Forget(key);
                memory.Set(_table.MemoryBytes);
            }
        }
    }
}
