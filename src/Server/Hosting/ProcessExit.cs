using System.Runtime.InteropServices;
using System.Text;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Terminates the process without running any shutdown code.</summary>
internal static class ProcessExit
{
    private const int StandardError = 2;
    private const short CanWrite = 4;
    private const int Interrupted = 4;

    /// <summary>The number of bytes that a pipe accepts without blocking when it is reported as writable.</summary>
    private const int PipeCapacity = 512;

    /// <summary>The maximum time in ms to wait until the message can be written.</summary>
    private const int Timeout = 1_000;

    /// <summary>
    /// Terminates the process now. Environment.Exit would run shutdown handlers, which wait for a graceful stop of the very server that
    /// must not continue.
    /// </summary>
    public static void Now(int exitCode, string message)
    {
        if (!CurrentPlatform.IsUnix)
        {
            Console.Error.WriteLine(message);
            Console.Error.Flush();
            if (OperatingSystem.IsWindows())
            {
                WindowsProcess.ExitAtOnce(exitCode);
            }

            Environment.FailFast(message);
        }

        WriteToStandardError(Encoding.UTF8.GetBytes(message + "\n"));
        Libc.ExitAtOnce(exitCode);
    }

    /// <summary>
    /// Writes as much as possible without blocking. A full pipe that is not read, or a paused terminal, would otherwise keep the process
    /// alive.
    /// </summary>
    private static void WriteToStandardError(ReadOnlySpan<byte> text)
    {
        var until = Environment.TickCount64 + Timeout;
        while (!text.IsEmpty && Environment.TickCount64 is var now && now < until)
        {
            var error = new Libc.PollRequest { Descriptor = StandardError, Requested = CanWrite };
            var ready = Libc.Poll(ref error, 1, (int)(until - now));
            var written = ready > 0 ? Libc.Write(StandardError, text, Math.Min(text.Length, PipeCapacity)) : ready;
            if (written > 0)
            {
                text = text[(int)written..];
            }
            else if (written == 0 || Marshal.GetLastPInvokeError() != Interrupted)
            {
                return;
            }
        }
    }
}

/// <summary>The exit codes of the server's process.</summary>
internal static class ExitCodes
{
    /// <summary>The server stopped as requested.</summary>
    public const int Stopped = 0;

    /// <summary>The command line or the configuration is invalid. A restart does not help.</summary>
    public const int BadConfiguration = 2;

    /// <summary>The server could not start: a port or the data directory is in use, or the data is damaged.</summary>
    public const int CannotStart = 3;

    /// <summary>The graceful shutdown took too long, and the process was terminated. No acknowledged write is lost.</summary>
    public const int ShutdownTimedOut = 4;

    /// <summary>
    /// The server could no longer trust its state or its disk. A restart is safe: the server recovers from its disk, or reports why it
    /// cannot.
    /// </summary>
    public const int Fatal = 70;
}
