namespace GrainKeeper.Storage;

/// <summary>The disk or the quota is full. The current write is incomplete; everything confirmed before is unaffected.</summary>
/// <param name="message">The operation, the file and the remedy.</param>
/// <param name="inner">The operating system's error, or null.</param>
internal sealed class DiskFullException(string message, Exception? inner = null) : StorageException(message, inner!);
