using System.Globalization;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Reads the <c>jute.maxbuffer</c> of a connection's server, before the first request that may exceed it. The server
/// would close the connection, and the client would send that request again until its session ends.
/// </summary>
/// <param name="ended">Is called when <see cref="Bytes"/> is known.</param>
internal sealed class ServerFrameLimit(Action ended) : PendingRequest(OpCode.GetData, Read, SettingsNode.Path)
{
    internal const int LowestLimit = 1_024;

    /// <summary>
    /// The body of a delete that is sent with the number of a write which an earlier server has accepted, and this one
    /// would not. The numbers must have no gap. If the write was carried out, the servers answer with its cached reply.
    /// Otherwise the invalid path gets BadArguments, and the write can no longer take effect.
    /// </summary>
    internal static readonly ReadOnlyMemory<byte> Substitute =
        RequestBodies.PathVersion("write-above-jute.maxbuffer"u8.ToArray(), -1);

    private static readonly ReadOnlyMemory<byte> Read =
        RequestBodies.PathWatch(Encoding.ASCII.GetBytes(SettingsNode.Path), watch: false);

    private volatile int _bytes;

    /// <summary>The limit; 0 before the answer.</summary>
    internal int Bytes => _bytes;

    internal override bool IsCompleted => _bytes > 0;

    /// <summary>Whether a request needs the limit. One that was sent may have had a server with a higher one.</summary>
    internal static bool AppliesTo(PendingRequest request) => request.Body.Length + RequestHeader.Size > LowestLimit
        && request.Type != OpCode.MultiRead;

    /// <summary>Returns the error for a request above a limit, or null.</summary>
    internal static GrainKeeperException? Check(PendingRequest request, int limit, string remedy)
    {
        var size = request.Body.Length + RequestHeader.Size;
        if (size <= limit || (request.IsRestore && RestoreFrames.IsPermitted(request.Type, request.Body.Span, limit)))
        {
            return null;
        }

        var less = request.Type == OpCode.MultiRead ? "read fewer nodes at once" : "store less in one node";
        return GrainKeeperException.WithMessage(
            ErrorCode.BadArguments,
            $"the request of {size} bytes{(request.Path is null ? string.Empty : " for " + request.Path)} exceeds the "
                + $"limit of {limit}: {less}, or {remedy}",
            request.Path);
    }

    internal override void Complete(ErrorCode error, ReadSource source, ReadOnlySpan<byte> answer)
    {
        var reader = new JuteReader(answer);
        var settings = SettingsNode.Parse(error == ErrorCode.Ok ? reader.ReadBuffer() : []);
        _bytes = int.TryParse(settings.GetValueOrDefault("jute.maxbuffer"), CultureInfo.InvariantCulture, out var limit)
            ? Math.Max(limit, LowestLimit)
            : int.MaxValue;
        ended();
    }

    // Its connection has ended, and the next one asks again.
    internal override void Fail(Exception error)
    {
    }
}
