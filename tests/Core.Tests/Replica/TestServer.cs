using System.Runtime.CompilerServices;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>A replica with a disk in memory. Writes are confirmed at once, or when the test requests it.</summary>
internal sealed class TestServer : ReplicaHarness
{
    private readonly DiskImageWriter _disk = new();
    private readonly Queue<ReplicaInput> _inputs = new();
    private long _token;
    private int _starts;

    public TestServer(TestEnsemble ensemble, ServerId id)
    {
        Ensemble = ensemble;
        Id = id;
        State = new ReplicaState();
        Committed = ensemble.Configuration;
        Core = Build(ensemble.Options);
    }

    public TestEnsemble Ensemble { get; }

    public ServerId Id { get; }

    public ReplicaCore Core { get; private set; }

    /// <summary>The ZAB core within the replica.</summary>
    public ZabPeer Peer => Core.Peer;

    public ReplicaState State { get; private set; }

    public Dictionary<ConnectionId, TestClient> Clients { get; } = [];

    /// <summary>Whether the disk confirms writes.</summary>
    public bool ConfirmsWrites { get; set; } = true;

    /// <summary>Whether its host reports that more inputs follow.</summary>
    public bool HasMoreInputs { get; set; }

    public List<ReplicaEffect.SnapshotChunk> Chunks { get; } = [];

    public IReadOnlyList<ListedTree>? Trees { get; private set; }

    /// <summary>The entries of the audit log.</summary>
    public List<AuditEntry> AuditEntries { get; } = [];

    /// <summary>Their lines, without the zxids.</summary>
    public List<string> Audit { get; } = [];

    /// <summary>The hashes of a standby server's tree.</summary>
    public Dictionary<Zxid, ulong> TreeHashes { get; } = [];

    /// <summary>SASL tokens that its host must evaluate.</summary>
    public List<ReplicaEffect.Authenticate> Tokens { get; } = [];

    public List<ReplicaEffect.SoftQuotaExceeded> QuotaWarnings { get; } = [];

    public List<ReplicaEffect.ReadRefused> RefusedReads { get; } = [];

    /// <summary>What it has asked its host to do for a pair of ensembles.</summary>
    public List<ReplicaEffect> StandbyEffects { get; } = [];

    /// <summary>The events that a host of atomic commit has received.</summary>
    public List<TransactionLogEvent> TransactionLogEvents { get; } = [];

    public IReadOnlyList<Txn> Log => _disk.Image.Log;

    /// <summary>Its durable data.</summary>
    public DiskImage Image => _disk.Image;

    /// <summary>The zxid up to which the log has been purged.</summary>
    public Zxid OldestInLog { get; set; }

    /// <summary>The number of reads of its log.</summary>
    public int LogReads { get; private set; }

    /// <summary>The number of writes to its log.</summary>
    public int Appends { get; private set; }

    public List<ZabEffect.RoleChanged> Roles { get; } = [];

    /// <summary>The peers that this server has reported as faulty.</summary>
    public List<string> Faults { get; } = [];

    /// <summary>
    /// The configuration that the host would have in its file: the last committed one that the replica has reported, or the ensemble's first one.
    /// </summary>
    public QuorumConfiguration Committed { get; set; }

    public bool IsDown { get; set; }

    /// <summary>The options after the next restart; null for those of the ensemble.</summary>
    public ReplicaOptions? Options { get; set; }

    /// <summary>Describes the other trees that this server leads. If it is null, the host never answers.</summary>
    public Func<IReadOnlyList<LedTree>>? LedTrees { get; set; } = () => [];

    /// <summary>The reasons for which it has refused reconfigurations.</summary>
    public List<string> RefusedChanges { get; } = [];

    public void Step(ReplicaInput input)
    {
        Assert.False(IsDown);
        var effects = new List<Effect>();
        Core.Step(input, Ensemble.Now, effects, HasMoreInputs);
        foreach (var effect in effects)
        {
            Execute(effect);
        }
    }

    /// <summary>Confirms the writes that are complete so far.</summary>
    public void Confirm()
    {
        if (_token > 0)
        {
            var token = _token;
            _token = 0;
            Step(new ReplicaInput.Zab(new ZabInput.Persisted(token)));
        }
    }

    /// <summary>Handles one waiting input.</summary>
    public bool RunOne()
    {
        if (IsDown)
        {
            _inputs.Clear();
            return false;
        }

        if (_inputs.TryDequeue(out var input))
        {
            Step(input);
            return true;
        }

        if (ConfirmsWrites && _token > 0)
        {
            Confirm();
            return true;
        }

        return false;
    }

    /// <summary>Ends a leader's delay of deferred replication, so that tests need not move the clock for it.</summary>
    /// <returns>Whether it has sent anything.</returns>
    public bool SendDeferred()
    {
        if (IsDown || RoleOf(Peer) is not LeaderRole { Broadcast.Due: < long.MaxValue } leader)
        {
            return false;
        }

        var effects = new List<Effect>();
        leader.Broadcast.SendDeferred(effects);
        effects.ForEach(Execute);
        return effects.Count > 0;
    }

    public void Post(ReplicaInput input) => _inputs.Enqueue(input);

    /// <summary>The process ends and starts again with what was logged.</summary>
    public void Restart()
    {
        _inputs.Clear();
        _token = 0;
        Clients.Clear();
        State = new ReplicaState();
        DiskImageRecovery.Load(_disk.Image, State.BeginRestore, State.Replay);
        IsDown = false;
        Core = Build(Options ?? Ensemble.Options);
    }

    /// <summary>Writes a snapshot to the disk, and keeps the whole log.</summary>
    /// <param name="betweenSlices">Runs after each slice.</param>
    public void SaveSnapshot(Action? betweenSlices = null)
    {
        Chunks.Clear();
        Step(new ReplicaInput.BeginSnapshot());
        for (var seen = 0; seen < Chunks.Count; seen++)
        {
            betweenSlices?.Invoke();
            Step(new ReplicaInput.ContinueSnapshot());
        }

        _disk.Image.AddSnapshot(new SnapshotFile(Chunks[0].Zxid, [.. Chunks.Select(c => c.Data)]), keep: 1_000);
    }

    /// <summary>Empties the disk of a server that is down.</summary>
    public void Empty(EmptyReason reason)
    {
        _disk.Image.Replace();
        _disk.Image.EmptyReason = reason;
    }

    public override string ToString() => $"server {Id}";

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_role")]
    private static extern ref PeerRole RoleOf(ZabPeer peer);

    private void AddAudit(AuditEntry entry)
    {
        Assert.NotEqual(Zxid.Zero, entry.Zxid);
        AuditEntries.Add(entry);
        Audit.Add((entry with { Zxid = Zxid.Zero }).ToString());
    }

    private ReplicaCore Build(ReplicaOptions options) =>
        new(Id, Committed, options, DiskImageRecovery.Begin(_disk.Image, int.MaxValue), State, (long)++_starts << 20, seed: Id.Value);

    protected override void Send(ServerId to, ZabEnvelope envelope) => Ensemble.Send(Id, to, envelope);

    protected override void Write(ZabEffect effect)
    {
        Appends += effect is ZabEffect.Append ? 1 : 0;
        _token = _disk.Write(effect) ?? _token;
    }

    protected override void ReadLog(ZabEffect.ReadLog read)
    {
        LogReads++;
        Post(new ReplicaInput.Zab(new ZabInput.LogRead(read.RequestId, read.After < OldestInLog ? null : _disk.Image.Read(read.After, read.UpTo, read.MaxBytes))));
    }

    protected override void OnRoleChanged(ZabEffect.RoleChanged changed) => Roles.Add(changed);

    protected override void OnPeerAtFault(ServerId peer, string problem) => Faults.Add($"{peer}: {problem}");

    protected override void Restart(string reason)
    {
        Assert.All(Clients.Values, c => Assert.NotNull(c.CloseReason));
        Restart();
    }

    protected override void SendToClient(ConnectionId connection, ReadOnlyMemory<byte> frames) => Clients.GetValueOrDefault(connection)?.Deliver(frames);

    protected override void CloseConnection(ConnectionId connection, string reason) => Clients[connection].Close(reason);

    protected override void NotifyWhenDrained(ConnectionId connection)
    {
        if (Clients[connection].ReadsOutput)
        {
            Post(new ReplicaInput.OutputDrained(connection));
        }
    }

    protected override void WriteSnapshot(ReplicaEffect.SnapshotChunk chunk) => Chunks.Add(chunk with { Data = chunk.Data.ToArray() });

    protected override void HandleTransactionLogEvent(TransactionLogEvent transactionLogEvent) => TransactionLogEvents.Add(transactionLogEvent);

    protected override void Note(ReplicaEffect effect)
    {
        switch (effect)
        {
            case ReplicaEffect.PauseReading pause:
                Clients[pause.Connection].Pause(pause.Paused);
                break;
            case ReplicaEffect.ReadHistory history:
                var page = new HistoryPageBuilder(history.Query, OldestInLog);
                foreach (var txn in Log.Where(t => t.Zxid > page.Position && t.Zxid <= history.Query.UpTo).TakeWhile(_ => !page.IsFull))
                {
                    page.Add(txn);
                }

                Post(new ReplicaInput.HistoryRead(page));
                break;
            case ReplicaEffect.Audited audited:
                AddAudit(audited.Entry);
                break;
            case ReplicaEffect.AuditRepeated repeated:
                repeated.Entries.ToList().ForEach(AddAudit);
                break;
            case ReplicaEffect.Authenticate token:
                Tokens.Add(token);
                break;
            case ReplicaEffect.SoftQuotaExceeded exceeded:
                QuotaWarnings.Add(exceeded);
                break;
            case ReplicaEffect.ReadRefused refused:
                RefusedReads.Add(refused);
                break;
            case ReplicaEffect.TreeHashed(var zxid, var hash):
                TreeHashes[zxid] = hash;
                break;
            case ReplicaEffect.Reconfigured reconfigured:
                Committed = reconfigured.Membership.Quorum;
                break;
            case ReplicaEffect.ReconfigurationRefused refused:
                RefusedChanges.Add(refused.Reason);
                break;
            case ReplicaEffect.DescribeLedTrees(var asker, var number):
                if (LedTrees is not null)
                {
                    Post(new ReplicaInput.LedTreesDescribed(asker, number, LedTrees()));
                }

                break;
            case ReplicaEffect.TreesListed listed:
                Trees = listed.Trees;
                break;
            case ReplicaEffect.TreeOvertook or ReplicaEffect.CopyJudged:
            case ReplicaEffect.AskRemote or ReplicaEffect.AnswerRemote or ReplicaEffect.KeepLog or ReplicaEffect.AwaitTransactions or ReplicaEffect.SaveAlone or ReplicaEffect.StandbyChanged or ReplicaEffect.StandbyCommandCompleted:
                StandbyEffects.Add(effect);
                break;
            default:
                Assert.Fail($"unknown effect {effect}");
                break;
        }
    }
}
