namespace GrainKeeper.Common.Standby;

/// <summary>The role of an ensemble in a pair or migration. The numbers are part of the protocol.</summary>
internal enum PairRole
{
    /// <summary>The server has reported no role.</summary>
    Unknown = 0,

    /// <summary>The ensemble belongs to no pair, and serves clients.</summary>
    Alone = 1,

    /// <summary>The ensemble serves clients while it has the permission of its standby.</summary>
    Active = 2,

    /// <summary>The ensemble copies the active one, and can replace it.</summary>
    Standby = 3,

    /// <summary>The ensemble has left its pair. It refuses clients, copies nothing, and cannot be promoted.</summary>
    Detached = 4,

    /// <summary>The ensemble follows ZooKeeper, and serves only read-only clients.</summary>
    Migrating = 5,
}
