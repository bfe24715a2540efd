namespace GrainKeeper.Testing.Shared;

/// <summary>The ways in which tests damage a file.</summary>
public enum FileFault
{
    /// <summary>The file is deleted.</summary>
    Removed,

    /// <summary>The second half of its content is cut off.</summary>
    Truncated,

    /// <summary>The last three quarters of its content become zeros.</summary>
    Zeroed,

    /// <summary>One bit in the middle of its content changes.</summary>
    BitFlipped,
}

/// <summary>Applies a <see cref="FileFault"/>. Zeros at the end of a file do not count as its content.</summary>
public static class FileFaults
{
    /// <summary>Returns the damaged bytes; null if the file is removed.</summary>
    public static byte[]? ApplyTo(this FileFault fault, byte[] bytes)
    {
        var middle = bytes.AsSpan().LastIndexOfAnyExcept((byte)0) / 2;

        // The first byte at a multiple of 8 is never padding.
        var at = middle & ~7;
        return fault switch
        {
            FileFault.Truncated => bytes[..middle],
            FileFault.Zeroed => [.. bytes[..(middle / 2)], .. new byte[bytes.Length - (middle / 2)]],
            FileFault.BitFlipped => [.. bytes[..at], (byte)(bytes[at] ^ 4), .. bytes[(at + 1)..]],
            _ => null,
        };
    }

    /// <summary>Damages a file in place, even while a server has it open.</summary>
    public static void ApplyTo(this FileFault fault, string path)
    {
        using var file = File.Open(path, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite | FileShare.Delete);
        var bytes = new byte[file.Length];
        file.ReadExactly(bytes);
        if (fault.ApplyTo(bytes) is { } damaged)
        {
            file.Position = 0;
            file.Write(damaged);
            file.SetLength(damaged.Length);
        }
        else
        {
            File.Delete(path);
        }
    }
}
