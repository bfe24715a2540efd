namespace GrainKeeper.Simulation;

/// <summary>
/// The number of seeds, starting with 1, that the command and the tests of a long check run. The gate runs fewer.
/// <c>tests/BrokenRules/run</c> shows that these seeds detect every deliberately broken rule.
/// Keep each number at twice the highest seed that this script needs to detect a broken rule.
/// </summary>
public static class DefaultSeeds
{
    /// <summary>Complete ensembles with clients.</summary>
    public const int Whole = 400;

    /// <summary>ZAB and election only.</summary>
    public const int Bare = 400;

    /// <summary>ZAB and election only, with a witness and damaged disks.</summary>
    public const int Witness = 160;

    /// <summary>All features together.</summary>
    public const int Combined = 400;

    /// <summary>Atomic commit. Each protocol runs this number of seeds.</summary>
    public const int Commit = 3_700;

    /// <summary>The .NET client with its recipes.</summary>
    public const int Client = 160;

    /// <summary>Applications with locks and transactions.</summary>
    public const int Applications = 700;

    /// <summary>Orders in databases that are restored.</summary>
    public const int Restores = 610;

    /// <summary>Carts of several calls to a service.</summary>
    public const int Carts = 100;

    /// <summary>Works that repeat their reads of grains.</summary>
    public const int Reads = 200;

    /// <summary>A bank of participant grains.</summary>
    public const int Grains = 190;

    /// <summary>Migrations from ZooKeeper.</summary>
    public const int Migration = 80;

    /// <summary>Progress despite permanent faults.</summary>
    public const int Liveness = 150;
}
