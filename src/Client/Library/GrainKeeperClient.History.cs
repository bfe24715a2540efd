using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <content>The change history of nodes.</content>
public sealed partial class GrainKeeperClient
{
    /// <inheritdoc/>
    public Task<HistoryPage> GetHistoryPageAsync(string path, bool recursive = false, long after = 0, long upTo = 0, int limit = 1_000, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(limit, 1);
        var chroot = _session.Chroot;
        return SendAsync(OpCode.GetHistory, RequestBodies.History(chroot.ToServer(path), recursive, after, upTo, limit), path, (ref JuteReader r) => ReplyBodies.History(ref r, chroot), cancellationToken);
    }
}
