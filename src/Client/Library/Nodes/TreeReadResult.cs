namespace GrainKeeper.Client;

/// <summary>The result of one of several reads.</summary>
/// <param name="Error">Ok, or why the read failed.</param>
/// <param name="Node">The result of <see cref="TreeRead.Data"/>.</param>
/// <param name="Children">The result of <see cref="TreeRead.Children"/>.</param>
public sealed record TreeReadResult(ErrorCode Error, NodeData? Node = null, IReadOnlyList<string>? Children = null);
