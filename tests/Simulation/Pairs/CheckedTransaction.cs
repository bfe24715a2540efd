using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// The branches of one transaction in the databases, which survive all faults. It checks that the databases agree
/// with each other and with every outcome that a caller receives.
/// </summary>
/// <param name="name">The transaction's id.</param>
/// <param name="world">The simulation.</param>
internal sealed class CheckedTransaction(string name, PairSimulation world)
{
    /// <summary>The number of databases.</summary>
    public const int Databases = 2;

    private readonly long?[] _preparedAt = new long?[Databases];
    private readonly bool[] _isFinished = new bool[Databases];
    private string _source = string.Empty;

    /// <summary>The transaction's id.</summary>
    public string Name => name;

    /// <summary>Virtual time of its start.</summary>
    public long BeganAt { get; } = world.Loop.Now;

    /// <summary>The first outcome that a caller or a database has seen, or null.</summary>
    public Decision? Outcome { get; private set; }

    /// <summary>Virtual time at which <see cref="Outcome"/> was seen.</summary>
    public long DecidedAt { get; private set; }

    /// <summary>Virtual time after which the product does not promise agreement.</summary>
    public long CheckedUntil { get; set; } = long.MaxValue;

    /// <summary>Whether a database has a prepared branch.</summary>
    public bool IsPrepared => Array.Exists(_preparedAt, at => at is not null);

    /// <summary>Whether a database has committed its branch.</summary>
    public bool IsCommittedInDatabase => Outcome == Decision.Commit && _isFinished.Contains(true);

    /// <summary>Returns since when a database has a prepared branch; null if it has none.</summary>
    public long? PreparedAt(int database) => _preparedAt[database];

    /// <summary>Prepares a branch.</summary>
    /// <returns>False if it was already finished, which a real database detects by its fence.</returns>
    public bool Prepare(int database)
    {
        _preparedAt[database] = _isFinished[database] ? null : world.Loop.Now;
        return !_isFinished[database];
    }

    /// <summary>Rolls back a branch that may be prepared again.</summary>
    public void Withdraw(int database) => _preparedAt[database] = null;

    /// <summary>Commits or rolls back a branch.</summary>
    public void Finish(int database, bool commit, string actor)
    {
        if (!_isFinished[database])
        {
            (_preparedAt[database], _isFinished[database]) = (null, true);
            Observe(commit ? Decision.Commit : Decision.Abort, $"database {database}, by {actor}");
        }
    }

    /// <summary>Checks an outcome.</summary>
    public void Observe(Decision outcome, string source)
    {
        world.Trace.Write("tx", $"{name}: {outcome} at {source}");
        if (Outcome is null)
        {
            (Outcome, DecidedAt, _source) = (outcome, world.Loop.Now, source);
        }
        else if (Outcome != outcome && world.Loop.Now < CheckedUntil)
        {
            // The product's recovery worker would catch an exception that is thrown here.
            world.Loop.After(0, () => throw new PropertyViolatedException(
                "participants and callers agree", $"{name}: {Outcome} at {_source}, but {outcome} at {source}"));
        }
    }
}
