using GrainKeeper.Common;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>Limits the size of a reply to a multiRead, and to ClickHouse Keeper's lists with stat or data. Reports refused reads to the host.</summary>
internal sealed class ReplyLimit(ReplicaOptions options)
{
    /// <summary>A client with less output than this is never closed because of other clients' replies.</summary>
    private const int MinForcedBytesOfClient = 256 * 1024;

    private ReplicaEffect.ReadRefused? _refused;
    private long _forcedBytes;

    /// <summary>See <see cref="ReplicaInput.ReplyMemoryChanged"/>.</summary>
    public long Memory { get; set; } = options.MaxReplyBytes;

    /// <summary>The maximum size of a reply to ClickHouse in bytes.</summary>
    public int Bytes => (int)Math.Clamp(Memory, ReplicaOptions.MinReplyBytes, options.MaxReplyBytes);

    /// <summary>The maximum size of a reply to the client in bytes.</summary>
    public int GetBytes(ConnectedClient client) => client.UsesKeeperDialect ? Bytes : ReplicaOptions.MinReplyBytes;

    /// <summary>
    /// Whether a client may get another forced reply. A reply is forced if it cannot wait for the client to read its earlier replies, because the client's
    /// next write is being applied. The limit for all clients together in one step is twice the limit for a single client.
    /// </summary>
    /// <param name="output">The bytes of the client's output in this step.</param>
    public bool AdmitsForcedReply(int output)
    {
        var limit = Math.Max(Bytes, 4L * options.MaxFrame);
        return output < (_forcedBytes < 2 * limit ? limit : MinForcedBytesOfClient);
    }

    /// <summary>Adds a forced reply to the total of this step.</summary>
    public void CountForcedReply(int bytes) => _forcedBytes += bytes;

    /// <summary>Refuses a read with a reply above the limit.</summary>
    /// <returns>The error for the client.</returns>
    public ErrorCode RefuseLarge(ConnectedClient client) => Refuse(client, $"its reply exceeds {GetBytes(client)} bytes");

    /// <summary>Refuses a read.</summary>
    /// <param name="client">The client.</param>
    /// <param name="reason">The exceeded limit.</param>
    /// <returns>The error for the client.</returns>
    public ErrorCode Refuse(ConnectedClient client, string reason)
    {
        _refused ??= new ReplicaEffect.ReadRefused(client.SessionId, reason);
        return ErrorCode.MarshallingError;
    }

    /// <summary>Ends a step. Appends an effect for the first read that was refused in this step, if any.</summary>
    public void Flush(List<Effect> effects)
    {
        _forcedBytes = 0;
        if (_refused is not null)
        {
            effects.Add(_refused);
            _refused = null;
        }
    }
}
