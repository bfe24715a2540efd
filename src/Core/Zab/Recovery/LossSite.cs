using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// The address at which a server has served its last loss. It is stored, so that a recovery stops older data also after
/// restarts. At another address the disk may be that of a drill, and stops no other server.
/// </summary>
/// <param name="Loss">The epoch of the <see cref="LossRecord"/>.</param>
/// <param name="Address">The server's host and silo port. If it is listed as 0.0.0.0: those of all servers.</param>
internal sealed record LossSite(Epoch Loss, string Address)
{
    /// <summary>A damaged file. It counts as served here: a stop needs one command, old data loses writes.</summary>
    public static LossSite Unreadable { get; } = new(Epoch.None, string.Empty);

    /// <summary>Returns what a server must store before it serves its root tree; null without a loss.</summary>
    public static LossSite? Of(LossRecord loss, ServerId self, IReadOnlyList<ServerEntry> list)
    {
        var own = list.Where(s => s.Id == self && !s.HasWildcardHost).ToList();
        var addresses = (own.Count > 0 ? own : list).OrderBy(s => s.Id).Select(s => $"{s.Host}:{s.SiloPort}");
        return loss.Epoch == Epoch.None ? null : new(loss.Epoch, string.Join(',', addresses).ToUpperInvariant());
    }

    /// <summary>Returns the record for peers. A final one stops older data, so it must have been served here.</summary>
    public static LossRecord Announce(
        LossRecord loss, LossSite? stored, ServerId self, IReadOnlyList<ServerEntry> list) =>
        loss.IsFinal && stored != Unreadable && stored != Of(loss, self, list)
            ? loss with { Stage = LossStage.Declared }
            : loss;
}
