using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests;

/// <summary>Makes the harnesses run the shipped protocol.</summary>
internal static class TestOptions
{
    /// <summary>The options of a server's root tree. The harnesses do not change options derived from these.</summary>
    public static ZabOptions Shipped { get; } = Complete(new ZabOptions());

    /// <summary>Adds the shipped switches to a test's limits. Options with an identity are complete already.</summary>
    public static ReplicaOptions Complete(ReplicaOptions limits)
    {
        var zab = limits.Zab with
        {
            // As in a server, a configured sync timeout is exact.
            LearnsSilence = limits.Zab.SyncTimeout == ShippedOptions.Zab.SyncTimeout,
            ThriftyDelay = ShippedOptions.Zab.ThriftyDelay,
        };
        return zab.NewHistoryId != HistoryId.None
            ? limits
            : ShippedOptions.For(limits with { Zab = zab }, limits.Tree, new HistoryId(7));
    }

    /// <inheritdoc cref="Complete(ReplicaOptions)"/>
    public static ZabOptions Complete(ZabOptions? limits) => Complete(new ReplicaOptions { Zab = limits ?? new() }).Zab;
}
