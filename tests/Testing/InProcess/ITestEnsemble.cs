using GrainKeeper.Client;

namespace GrainKeeper.Testing.InProcess;

/// <summary>Servers for a test's clients, in the test's process or in their own processes.</summary>
public interface ITestEnsemble
{
    /// <summary>All servers, running or not.</summary>
    IEnumerable<int> Ids { get; }

    /// <summary>The servers' last output, to explain a failure.</summary>
    string Tails { get; }

    /// <summary>Returns the options of a client that uses only the given servers.</summary>
    GrainKeeperClientOptions ClientOf(params int[] servers);
}
