using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <content>The client as the session of transactions over a program's own connections.</content>
public sealed partial class GrainKeeperClient
{
    // Not the clock of the options, which a test may have stopped.
    private readonly RecordWriteGroups _writeGroups = new(ProgramContext.Time);

    /// <summary>Groups the writes of concurrent transactions.</summary>
    internal RecordWriteGroups WriteGroups => _writeGroups;

    /// <summary>The name of the program in its records, which also identifies it as a service.</summary>
    internal string Program =>
        _options.Application is { Length: > 0 } name ? name : AppDomain.CurrentDomain.FriendlyName;

    /// <summary>The parts that this client has in the transactions of its callers.</summary>
    internal RunningBranches Branches { get; } = new();

    /// <summary>Reports the commits of these parts, and waits for those of its own calls.</summary>
    internal BranchReports BranchReports => LazyInitializer.EnsureInitialized(ref field, () => new(this));

    /// <summary>Reads a stat that may show later writes of the session, which therefore do not wait for it.</summary>
    internal async Task<Stat?> StatWithoutBlockingAsync(
        string path, ReadConsistency consistency = ReadConsistency.Sequential)
    {
        var body = RequestBodies.PathWatch(_session.Chroot.ToServer(path), false);
        var request = new PendingRequest<NodeStat?>(OpCode.Exists, body, path, ReplyBodies.StatIfAny)
        {
            IsInternal = true, Consistency = consistency,
        };
        return (await _session.Enqueue(request).ConfigureAwait(KeepsContext))?.Stat;
    }
}
