using GrainKeeper.Common.Inspection;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Grains.Inspection;

/// <summary>Evaluates what production needs, with the configuration of this server. Thread-safe.</summary>
internal interface IProductionChecklist
{
    /// <summary>Whether a client can authenticate as the administrator.</summary>
    bool HasAdministrator { get; }

    /// <summary>Evaluates the settings.</summary>
    /// <param name="servers">The server list that is in force.</param>
    /// <param name="pair">The pair of ensembles; null without one, or if it is unknown.</param>
    IEnumerable<ProductionFinding> OfSettings(IReadOnlyList<ServerEntry> servers, StandbyRecord? pair);

    /// <summary>Evaluates the nodes of a tree.</summary>
    IEnumerable<ProductionFinding> OfNodes(string tree, ProtectionScan scan);

    /// <summary>Returns the finding that a server of a pair also shows in its status, or null.</summary>
    ProductionFinding? OfPair(StandbyRecord pair);
}
