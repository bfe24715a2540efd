namespace GrainKeeper.Client;

/// <summary>What a read guarantees. Stronger guarantees cost more: see docs/use/client.md#read-consistency.</summary>
public enum ReadConsistency
{
    /// <summary>
    /// Returns some past state from any server. A server that is disconnected from the quorum answers too if its configuration permits it (<c>readonlymode.enabled</c>). The answer then says
    /// so (<see cref="ReadSource.WithoutQuorum"/>). It may be older than state that the session has seen. After a restart of that server it may even contain a change that is never committed.
    /// </summary>
    Eventual,

    /// <summary>
    /// ZooKeeper's guarantee: the session's reads and writes are in order, and it never sees older state than before, whichever server it is attached to. Changes by other sessions may become visible late. Costs no message between servers.
    /// </summary>
    Sequential,

    /// <summary>
    /// Returns every write that was acknowledged to any client before the read was requested. The leader confirms with a quorum that it still leads, and the server answers once it has applied everything that was committed
    /// by then. Costs one round of messages between servers, shared by all waiting reads; nothing is logged. Without a quorum the read waits, and fails as a write does.
    /// </summary>
    Linearizable,
}
