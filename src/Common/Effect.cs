namespace GrainKeeper.Common;

/// <summary>
/// An operation that a protocol core requests from its host. A core appends effects to a list in the order in which they must be carried out. The
/// sealed cases are declared beside the cores that emit them.
/// </summary>
internal abstract record Effect;

/// <summary>The time at which a host runs a step. Cores have no clock of their own.</summary>
/// <param name="Monotonic">Monotonic milliseconds with an arbitrary zero, for timeouts.</param>
/// <param name="Wall">Milliseconds since the Unix epoch, for ctime, mtime and TTL. This clock may jump.</param>
internal readonly record struct Now(long Monotonic, long Wall);
