using System.Text.Json.Serialization;

namespace GrainKeeper.Common.Inspection;

/// <summary>A lock, semaphore or election.</summary>
/// <param name="Path">Its node.</param>
/// <param name="Holders">The number of holders.</param>
/// <param name="Waiters">The number of waiters.</param>
/// <param name="Entries">The holders, then the waiters in their order. A long queue is cut.</param>
/// <param name="Cycle">The number of the cycle in which sessions wait for each other, from 1; or null.</param>
internal sealed record LockReport(string Path, int Holders, int Waiters, LockEntry[] Entries, int? Cycle = null)
{
    /// <summary>Why the lock may not exclude other holders, or is not passed on, with the remedy; or null.</summary>
    public string? Warning { get; init; }
}

/// <summary>A holder of a lock, or a waiter.</summary>
/// <param name="Node">The name of its node.</param>
/// <param name="Session">Its session; 0 for the barrier of an unfinished transaction.</param>
/// <param name="Mode">What it has requested.</param>
/// <param name="AgeMs">The time since that request.</param>
/// <param name="Holds">Whether it is a holder.</param>
/// <param name="InCycle">Whether its session is part of the lock's cycle.</param>
/// <param name="Data">The start of its node's data, if that is readable text. kazoo stores an identifier.</param>
/// <param name="Client">The session's client, if it is known.</param>
internal sealed record LockEntry(
    string Node,
    [property: JsonConverter(typeof(HexadecimalConverter))] long Session,
    LockEntryMode Mode,
    long AgeMs,
    bool Holds = false,
    bool InCycle = false,
    string? Data = null,
    SessionClient? Client = null)
{
    /// <summary>Whether only entries of other recipes block it, which its client may ignore.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool MayHold { get; init; }
}

/// <summary>What the entry of a lock requests.</summary>
internal enum LockEntryMode
{
    /// <summary>A lock. kazoo's Election and Curator's LeaderSelector use the same names.</summary>
    Exclusive,

    /// <summary>A read-write lock, for reading.</summary>
    Read,

    /// <summary>A read-write lock, for writing.</summary>
    Write,

    /// <summary>A permit of a semaphore.</summary>
    Permit,

    /// <summary>An election of the .NET client, or Curator's LeaderLatch.</summary>
    Leader,
}
