using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Sessions;

/// <summary>A request that waits for a connection or for its answer.</summary>
internal abstract class PendingRequest(OpCode type, ReadOnlyMemory<byte> body, string? path)
{
    private const int BytesBesidePath = 128;

    internal OpCode Type => type;

    internal ReadOnlyMemory<byte> Body => body;

    internal string? Path => path;

    /// <summary>The guarantee of a read.</summary>
    internal ReadConsistency Consistency { get; init; } = ReadConsistency.Sequential;

    /// <summary>The number under which it was sent last; 0 before that. A write keeps its number if the servers store the session's answers.</summary>
    internal int Xid { get; set; }

    /// <summary>For a multi: the maximum number of nodes that it removes with their subtrees. The servers store a result for each.</summary>
    internal int RemovedNodes { get; init; }

    /// <summary>See <see cref="RequestHeader.IsRestore"/>.</summary>
    internal bool IsRestore { get; set; }

    /// <summary>How many times it was sent.</summary>
    internal int Sends { get; set; }

    /// <summary>The error for BadArguments, once <see cref="ServerFrameLimit.Substitute"/> was sent for it.</summary>
    internal Exception? Refusal { get; set; }

    /// <summary>The marks of <see cref="FreshReads"/> that its answer confirms.</summary>
    internal long Marks { get; set; }

    internal long QueuedAt { get; set; }

    /// <summary>The timestamp before its last send.</summary>
    internal long SentAt { get; set; }

    /// <summary>Whether a write that was sent waits for its answer for as long as the session exists.</summary>
    internal bool OutlastsOutages { get; set; }

    /// <summary>For a request of several operations: their paths.</summary>
    internal IReadOnlyList<string>? Paths { get; init; }

    /// <summary>
    /// Whether the library makes the request for itself. A missing node, an existing node and another version are then
    /// no errors, and the result is the default value. Such a read may show later writes.
    /// </summary>
    internal bool IsInternal { get; init; }

    /// <summary>Whether it is a <see cref="ConditionalCreate"/>, which is never sent again.</summary>
    internal bool IsConditional { get; init; }

    /// <summary>Whether its answer registers a one-time watch.</summary>
    internal virtual bool SetsWatch => false;

    /// <summary>
    /// Whether the request is a read, and so can be sent again after a lost connection. Such a request changes nothing
    /// on the server except watches, and the client registers a watch only after it has received the answer.
    /// </summary>
    internal bool IsRead => type is OpCode.Exists or OpCode.GetData or OpCode.GetAcl or OpCode.GetChildren or OpCode.GetChildren2 or OpCode.Sync or OpCode.MultiRead
        or OpCode.GetEphemerals or OpCode.GetAllChildrenNumber or OpCode.WhoAmI or OpCode.AddWatch or OpCode.CheckWatches
        or OpCode.ResumeWatches or OpCode.GetChildrenPage or OpCode.GetSubtreePage or OpCode.GetNode or OpCode.GetHistory or OpCode.FilteredListWithStatsAndData;

    /// <summary>Whether it changes the tree.</summary>
    internal bool IsWrite => type is OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl or OpCode.Delete or OpCode.SetData or OpCode.SetAcl
        or OpCode.Multi or OpCode.Reconfig;

    /// <summary>
    /// The maximum size of the answer in bytes. The answer to a write of one node contains at most a path with a sequence number and a stat.
    /// In a multi, the result of each operation is less than four times the size of its request, plus one header for each removed node.
    /// </summary>
    internal int MaxReplySize => type switch
    {
        OpCode.Multi => BytesBesidePath + (4 * body.Length) + (MultiHeader.Size * RemovedNodes),
        OpCode.Reconfig => body.Length + (1024 * 1024),
        _ => BytesBesidePath + BinaryPrimitives.ReadInt32BigEndian(body.Span),
    };

    /// <summary>Whether no caller waits for it any longer.</summary>
    internal abstract bool IsCompleted { get; }

    /// <summary>Processes the answer.</summary>
    /// <exception cref="FormatException">The body of the answer is malformed.</exception>
    internal abstract void Complete(ErrorCode error, ReadSource source, ReadOnlySpan<byte> answer);

    internal abstract void Fail(Exception error);
}
