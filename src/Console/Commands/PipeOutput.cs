using GrainKeeper.Platform.Native;

namespace GrainKeeper.Console.Commands;

/// <summary>
/// The standard output as a pipe, on systems where gk cannot poll it. Like .NET's own stream it ignores writes after
/// the reader has ended, but it remembers that.
/// </summary>
internal sealed class PipeOutput(FileStream pipe) : Stream
{
    private volatile bool _isClosed;

    public override bool CanRead => false;

    public override bool CanSeek => false;

    public override bool CanWrite => true;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    /// <summary>The standard output; null on Linux, and if it is a terminal or a file.</summary>
    internal static PipeOutput? Standard { get; } = !CurrentPlatform.IsLinux && System.Console.IsOutputRedirected
        && new FileStream(StandardHandles.OpenOutput(), FileAccess.Write, bufferSize: 0) is { CanSeek: false } output
        ? new PipeOutput(output)
        : null;

    /// <summary>Whether a write has found that the reader has ended.</summary>
    internal bool IsClosed => _isClosed;

    public override void Write(byte[] buffer, int offset, int count)
    {
        try
        {
            pipe.Write(buffer, offset, count);
        }
        catch (IOException e) when (StandardHandles.IsBrokenPipe(e))
        {
            _isClosed = true;
        }
    }

    public override void Flush() => pipe.Flush();

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();
}
