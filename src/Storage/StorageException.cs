namespace GrainKeeper.Storage;

/// <summary>A replica's directory cannot be used, or a write to it failed. The message names the file, the problem and the remedy.</summary>
internal class StorageException : IOException
{
    /// <summary>Creates an exception.</summary>
    public StorageException(string message)
        : base(message)
    {
    }

    /// <summary>Creates an exception with the operating system's error.</summary>
    public StorageException(string message, Exception inner)
        : base(message, inner)
    {
    }
}

/// <summary>Another process (or another replica in this one) uses the data directory.</summary>
/// <param name="directory">The directory.</param>
/// <param name="holder">The other process's id from the lock file, or null if it cannot be read.</param>
internal sealed class DirectoryInUseException(string directory, int? holder)
    : StorageException(
        $"data directory {directory} is in use by {(holder is { } pid ? $"process {pid}" : "another process")}. " +
        "Two servers must never share one: stop that process, or give this server its own dataDir")
{
    /// <summary>The directory.</summary>
    public string Directory { get; } = directory;

    /// <summary>The owner's process id, or null if unknown.</summary>
    public int? Holder { get; } = holder;
}

/// <summary>
/// Durable data is damaged or missing. The server must not start with it, because writes that it acknowledged would be lost.
/// </summary>
/// <param name="file">The file's path.</param>
/// <param name="offset">The position in the file, in bytes.</param>
/// <param name="what">The damage.</param>
/// <param name="remedy">The remedy for the operator.</param>
internal sealed class StorageCorruptException(string file, long offset, string what, string remedy)
    : StorageException($"corrupt data: {file} at offset {offset}: {what}. {remedy}")
{
    /// <summary>The usual remedy: the other servers of the ensemble still have the data.</summary>
    public const string TakeFromLeader =
        "Do not edit the file. Check the disk. With a quorum of the other servers running this replica copies the "
        + "leader's data automatically; without one see 'gk recover' and accept-loss (docs/use/recovery.md)";

    /// <summary>The file's path.</summary>
    public string File { get; } = file;

    /// <summary>The position in the file, in bytes.</summary>
    public long Offset { get; } = offset;

    /// <summary>The damage.</summary>
    public string What { get; } = what;

    /// <summary>The remedy for the operator.</summary>
    public string Remedy { get; } = remedy;
}

/// <summary>
/// A witness has no data yet, or has lost it. It may have acknowledged writes in the past, so it must not vote yet. First the other servers must
/// elect a leader, and that leader must send the log to the witness.
/// </summary>
/// <param name="directory">The directory.</param>
internal sealed class EmptyWitnessException(string directory)
    : StorageException($"the witness has no data in {directory}: it votes when it has copied the log, for which all other voting servers must run");

/// <summary>The data directory belongs to another server, tree or ensemble, or its identity file is missing or damaged.</summary>
/// <param name="message">The directory, what was found, what was expected, and the remedy.</param>
/// <param name="isDamaged">Whether the identity file cannot be read, so that the directory may still be the right one.</param>
internal sealed class WrongDirectoryException(string message, bool isDamaged = false) : StorageException(message)
{
    /// <summary>Whether the identity file cannot be read, so that the directory may still be the right one.</summary>
    public bool IsDamaged { get; } = isDamaged;

    /// <summary>Whether none of the files in the directory was written by a replica. In that case deleting them loses no data of this server.</summary>
    public bool IsForeign { get; init; }
}
