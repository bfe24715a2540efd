using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of transaction logs and snapshots.</summary>
internal static class StorageKeys
{
    public static readonly BooleanKey ExplicitFounding = KeyFactories.Zab.Switch(
        "explicitFounding",
        o => o.ExplicitFounding,
        "if all connected servers are empty, they [wait for `gk init`](recovery.md#founding). Set it on all servers",
        (o, on) => o with { ExplicitFounding = on });

    public static readonly BooleanKey CreatesData = new(
        "db.autocreate", true, "`false`: `explicitFounding` is true unless you set it");

    private static readonly TextKey PurgeInterval = new("autopurge.purgeInterval", "any", "ignored: old files are deleted after each snapshot");

    private static readonly NumberKey SnapshotsToRetain = KeyFactories.Storage.Number(
        "autopurge.snapRetainCount", "snapshots", nameof(StorageOptions.SnapshotsToRetain),
        "snapshots to keep, with the logs since the oldest; at least 3") with
    {
        Below = NumberKey.Nearest,
        Above = NumberKey.Nearest,
    };

    public static readonly KeyTable Table = new(
        "Storage",
        [
            KeyFactories.Replica.Number(
                "snapCount", "transactions", nameof(ReplicaOptions.SnapshotEvery), "transactions between snapshots", (o, v) => o with { SnapshotEvery = (int)v }) with
            {
                DefaultValue = null,
                Default = "by log and tree size",
                Below = NumberKey.Nearest,
                Above = NumberKey.Nearest,
                Consequence = "snapshots cannot be disabled",
            },
            KeyFactories.Zab.Number(
                "commitLogCount", "transactions", nameof(ZabOptions.RecentTxns), "recent transactions in memory for followers that reconnect",
                (o, v) => o with { RecentTxns = (int)v }) with { Below = 500, Above = NumberKey.Nearest },
            KeyFactories.Zab.Switch(
                "digest.enabled", o => o.Digest, "[compare the replicas](recovery.md#replicas-that-differ) by a hash",
                (o, on) => o with { Digest = on }),
            ExplicitFounding,
            CreatesData,
            SnapshotsToRetain,
            PurgeInterval,
            KeyFactories.Storage.Number("log.segmentBytes", "bytes", nameof(StorageOptions.SegmentBytes), "size of a log file", (o, v) => o with { SegmentBytes = (int)v }),
            KeyFactories.Server.Switch(
                "log.directIo", c => c.DirectIo, "write the log with direct I/O, which bypasses the page cache",
                (c, on) => c with { DirectIo = on }),
            KeyFactories.Storage.Number(
                "verify.bytesPerSecond", "bytes", nameof(StorageOptions.VerifyBytesPerSecond),
                "check the files for damage at this rate; 0 = never",
                (o, v) => o with { VerifyBytesPerSecond = v }),
            KeyFactories.Storage.Number(
                "witness.logBytes", "bytes", nameof(StorageOptions.WitnessLogBytes), "log of each tree that a [witness](two-sites.md#a-witness) keeps; it needs 256 MiB more", (o, v) => o with { WitnessLogBytes = v }),
        ],
        Read);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        const int Safe = 3;

        // This only reports an invalid value: DependentDefaults has applied the key.
        _ = CreatesData.Read(values);
        var count = SnapshotsToRetain.Read(values) ?? configuration.SnapshotsToRetain;
        if (count < Safe)
        {
            values.Warn(SnapshotsToRetain, "raised to 3, the minimum", "set 3 or more");
        }

        if (values.Has(PurgeInterval))
        {
            values.Warn(PurgeInterval, "ignored: old snapshots and logs are deleted after each snapshot", "no action needed");
        }

        return configuration with { SnapshotsToRetain = (int)Math.Max(Safe, count) };
    }
}
