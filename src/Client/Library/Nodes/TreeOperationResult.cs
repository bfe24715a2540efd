using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <summary>The result of one operation of a multi.</summary>
/// <param name="Error">Ok, or why the operation failed; RuntimeInconsistency for operations after the failed one.</param>
/// <param name="Path">For a create: the path of the node.</param>
/// <param name="Stat">For a create or a replacement of data: the node's stat.</param>
public sealed record TreeOperationResult(ErrorCode Error, string? Path = null, Stat? Stat = null);
