using System.Text;

namespace GrainKeeper.Platform.Native;

/// <summary>The servers' secret is bytes, not text: a decoding would change the secret of a binary file.</summary>
internal static class SecretFile
{
    /// <summary>Removes what editors and shells add, possibly on some servers only.</summary>
    public static byte[] SecretOf(ReadOnlySpan<byte> content)
    {
        var mark = Encoding.UTF8.Preamble;
        return content[(content.StartsWith(mark) ? mark.Length : 0)..].TrimEnd("\r\n \t"u8).ToArray();
    }
}
