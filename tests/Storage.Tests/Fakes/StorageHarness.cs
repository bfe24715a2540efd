using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Storage.Tests.Fakes;

/// <summary>Storage without its threads on a simulated disk: all work is done within the call, so that each run is identical.</summary>
internal sealed class StorageHarness : IDisposable
{
    public const string Directory = "/data";

    private readonly IDisposable _lock;
    private readonly string _directory;
    private long _token;

    private StorageHarness(IFileSystem files, StorageOptions options, FakeState state, FakeLogger logger, bool spares)
    {
        Files = files;
        State = state;
        Logger = logger;
        _directory = options.Directory;
        _lock = files.Lock(_directory);
        try
        {
            Recovered = StorageRecovery.Run(files, options, state, logger);
        }
        catch (StorageException)
        {
            _lock.Dispose();
            throw;
        }

        Storage = new StorageEngine(files, options, Recovered, spares ? (spare, size) => spare.Prepare(size) : null, logger);
        Reader = new LogReader(files, Storage.Log.Catalog, logger);
    }

    public IFileSystem Files { get; }

    public FakeState State { get; }

    public FakeLogger Logger { get; }

    public IReadOnlyList<FakeLogRecord> Logged => Logger.Collector.GetSnapshot();

    public RecoveryResult Recovered { get; }

    public RecoveredHistory History => Recovered.History;

    public StorageEngine Storage { get; }

    public LogReader Reader { get; }

    public static StorageOptions Options { get; } = new()
    {
        Directory = Directory,
        ClusterId = "test",
        Server = new ServerId(1),
        SegmentBytes = 4096,
        FirstSegmentBytes = 4096,
        SnapshotsToRetain = 2,
    };

    public static StorageHarness Open(IFileSystem files, StorageOptions? options = null, bool spares = false) =>
        new(files, options ?? Options, new FakeState(), new FakeLogger(), spares);

    public static Zxid Z(int epoch, uint counter) => Zxid.Of(new Epoch(epoch), counter);

    /// <summary>Creates a transaction with its zxid in the payload.</summary>
    public static Txn Txn(Zxid zxid, int size = 40) =>
        new(zxid, TxnKind.Application, Encoding.UTF8.GetBytes(string.Create(CultureInfo.InvariantCulture, $"t{zxid.Value:x}.").PadRight(size, 'x')));

    public static string Path(string name) => System.IO.Path.Combine(Directory, name);

    public long NextToken() => ++_token;

    public void Execute(ZabEffect effect) => Storage.Execute(effect);

    /// <summary>Appends a batch, makes it durable, and applies it to the state.</summary>
    public void Append(int epoch, uint from, uint to, int size = 40)
    {
        AppendUnsynced(epoch, from, to, size);
        Storage.Sync();
    }

    public void AppendUnsynced(int epoch, uint from, uint to, int size = 40)
    {
        var txns = Range(epoch, from, to, size);
        Storage.Execute(new ZabEffect.Append(txns, NextToken()));
        txns.ForEach(State.Apply);
    }

    public static List<Txn> Range(int epoch, uint from, uint to, int size = 40)
    {
        var txns = new List<Txn>();
        for (var counter = from; counter <= to; counter++)
        {
            txns.Add(Txn(Z(epoch, counter), size));
        }

        return txns;
    }

    public void WriteEpochs(int accepted, int current)
    {
        Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(accepted), NextToken()));
        Execute(new ZabEffect.WriteCurrentEpoch(new Epoch(current), NextToken()));
    }

    public void Truncate(Zxid keepUpTo) => Execute(new ZabEffect.TruncateLog(keepUpTo, NextToken()));

    /// <summary>Writes a snapshot of the current state.</summary>
    public void Snapshot(Zxid? zxid = null, int perSlice = 10)
    {
        var snapshot = new PendingSnapshot(Files, Storage.Snapshots, _directory, zxid ?? State.LastApplied);
        foreach (var slice in State.Slices(perSlice))
        {
            Assert.True(snapshot.Append(slice));
        }

        Storage.Sync();
        Assert.True(snapshot.Complete(Storage.Log.LastAppended));
    }

    /// <summary>Installs a leader's snapshot.</summary>
    public void Install(Zxid zxid, FakeState leader, int perSlice = 10)
    {
        Execute(new ZabEffect.BeginSnapshotInstall(zxid));
        foreach (var slice in leader.Slices(perSlice))
        {
            Execute(new ZabEffect.SnapshotInstallChunk(slice));
        }

        Execute(new ZabEffect.CommitSnapshotInstall(zxid, NextToken()));
    }

    public void Dispose()
    {
        Storage.Dispose();
        _lock.Dispose();
    }
}
