using System.Text;

namespace GrainKeeper.Platform.Native;

/// <summary>
/// The standard streams in UTF-8. A console of Windows gets UTF-16, which it shows with any code page. The code page
/// is not changed, because the shell would keep it after the process has ended.
/// </summary>
internal static class Utf8Console
{
    /// <summary>Sets the encoding of the writers of <see cref="Console"/>. Programs call this at startup.</summary>
    public static void Prepare()
    {
        if (!OperatingSystem.IsWindows())
        {
            return;
        }

        Console.OutputEncoding = Encoding.Unicode;
        if (Console.IsOutputRedirected)
        {
            Console.SetOut(new StreamWriter(Console.OpenStandardOutput()) { AutoFlush = true });
        }

        if (Console.IsErrorRedirected)
        {
            Console.SetError(new StreamWriter(Console.OpenStandardError()) { AutoFlush = true });
        }
    }

    /// <summary>Opens the standard input. The bytes of a pipe or file are unchanged.</summary>
    public static Stream OpenInput() => OperatingSystem.IsWindows() && !Console.IsInputRedirected
        ? Encoding.CreateTranscodingStream(Console.OpenStandardInput(), Console.InputEncoding, Encoding.UTF8)
        : Console.OpenStandardInput();

    /// <summary>Opens the standard output. A pipe or file gets the bytes unchanged.</summary>
    public static Stream OpenOutput() => OperatingSystem.IsWindows() && !Console.IsOutputRedirected
        ? Encoding.CreateTranscodingStream(Console.OpenStandardOutput(), Console.OutputEncoding, Encoding.UTF8)
        : Console.OpenStandardOutput();
}
