using GrainKeeper.Core;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Storage;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Factories of keys for each part of the configuration.</summary>
internal static class KeyFactories
{
    public static readonly KeyFactory<ServerConfiguration> Server = new(c => c, (_, c) => c);
    public static readonly KeyFactory<ClientSettings> Clients = new(c => c.Clients, (c, part) => c with { Clients = part });
    public static readonly KeyFactory<AdminSettings> Admin = new(c => c.Admin, (c, part) => c with { Admin = part });
    public static readonly KeyFactory<ElectionOptions> Election = new(c => c.Election, (c, part) => c with { Election = part }, ElectionOptions.Ranges);
    public static readonly KeyFactory<ReplicaOptions> Replica = new(c => c.Replica, (c, part) => c with { Replica = part }, ReplicaOptions.Ranges);
    public static readonly KeyFactory<ZabOptions> Zab = new(c => c.Replica.Zab, (c, part) => c with { Replica = c.Replica with { Zab = part } }, ZabOptions.Ranges);
    public static readonly KeyFactory<TransactionOptions> Transactions = new(c => c.Transactions, (c, part) => c with { Transactions = part }, TransactionOptions.Ranges);
    public static readonly KeyFactory<CommitOptions> Commit = new(c => c.Transactions.Commit, (c, part) => c with { Transactions = c.Transactions with { Commit = part } }, CommitOptions.Ranges);
    public static readonly KeyFactory<StorageOptions> Storage = new(
        c => c.StorageOf("root"),
        (c, part) => c with
        {
            SegmentBytes = part.SegmentBytes,
            SnapshotsToRetain = part.SnapshotsToRetain,
            WitnessLogBytes = part.WitnessLogBytes,
            VerifyBytesPerSecond = part.VerifyBytesPerSecond,
        },
        StorageOptions.Ranges);
}

/// <summary>Creates keys that set options in a part of the configuration. The options define the defaults.</summary>
internal sealed record KeyFactory<T>(Func<ServerConfiguration, T> Get, Func<ServerConfiguration, T, ServerConfiguration> Put, OptionRanges<T>? Ranges = null)
{
    private T Defaults => Get(ServerConfiguration.Defaults);

    /// <summary>Creates a key with the range of its option.</summary>
    public NumberKey Number(string name, string unit, string option, string meaning, Func<T, long, T>? set = null)
    {
        var (_, value, min, max) = Ranges![option];
        return new NumberKey(name, unit, min, max, value(Defaults), meaning, set is null ? null : (c, v) => Put(c, set(Get(c), v)));
    }

    public NumberKey Number(string name, string unit, long min, long max, Func<T, long> value, string meaning, Func<T, long, T> set) =>
        new(name, unit, min, max, value(Defaults), meaning, (c, v) => Put(c, set(Get(c), v)));

    public BooleanKey Switch(string name, Func<T, bool> value, string meaning, Func<T, bool, T> set) =>
        new(name, value(Defaults), meaning, (c, on) => Put(c, set(Get(c), on)));

    public TextKey Text(string name, string range, string meaning, Func<T, string, T> set) => new(name, range, meaning, (c, text) => Put(c, set(Get(c), text)));
}
