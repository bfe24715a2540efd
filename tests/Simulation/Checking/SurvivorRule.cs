using GrainKeeper.Common.Quorum;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Checking;

/// <summary>
/// Decides, independently of the product's code, whether some servers of an ensemble with a witness can serve without the others. They must be a quorum. Also,
/// the server that an election prefers must have the most recent history among them, or be able to get it from the witness.
/// </summary>
internal static class SurvivorRule
{
    /// <summary>Whether the servers can serve alone.</summary>
    /// <param name="world">The world.</param>
    /// <param name="left">The servers.</param>
    public static bool CanServe(SimEnsemble world, IEnumerable<SimServer> left)
    {
        // Servers that have lost their data have no vote. Once a history exists, that applies to all empty servers.
        var isNew = world.Servers.TrueForAll(s => s.Image.HistoryId == default && s.Image.Last == Zxid.Zero);
        var voters = left
            .Where(s => s.Image.Lost is null && (isNew || s.Image.CurrentEpoch != Epoch.None))
            .Where(s => world.Profile.PlaceOf(s.Id) <= world.Profile.Participants)
            .ToList();
        var full = voters.Where(s => !s.IsWitness).ToList();
        if (world.Quorum.IsQuorum([.. full.Select(s => s.Id)]))
        {
            return true;
        }

        if (!world.Quorum.IsQuorum([.. voters.Select(s => s.Id)]))
        {
            return false;
        }

        var leader = full.MaxBy(End)!;
        var witness = voters.Single(s => s.IsWitness);
        return End(witness).CompareTo(End(leader)) <= 0 || Readable(leader).Intersect(Readable(witness)).Any();
    }

    private static (Epoch, Zxid) End(SimServer server) => (server.Disk.Image.CurrentEpoch, server.Disk.Image.Last);

    /// <summary>The transactions after which the server's log can be read, and to which it can be truncated.</summary>
    private static IEnumerable<Zxid> Readable(SimServer server) => server.Disk.Image.Log.Select(t => t.Zxid).Prepend(server.Disk.Image.LogStart);
}
