namespace GrainKeeper.Common.Jute;

/// <summary>The limits of a session's cached replies, on which clients and servers agree.</summary>
internal static class CachedReplies
{
    /// <summary>The maximum number of replies cached for a session.</summary>
    public const int MaxCount = 1_024;

    /// <summary>The maximum size of all cached replies of a session. The newest is kept even if it is larger.</summary>
    public const int MaxBytes = 1024 * 1024;

    /// <summary>
    /// A multi of only two checks of this node is a <i>receipt</i>: its client has all earlier replies, so they are
    /// discarded.
    /// </summary>
    public static ReadOnlySpan<byte> ReceiptPath => "/zookeeper/quota"u8;
}
