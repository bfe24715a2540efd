using GrainKeeper.Lab.Programs;

namespace GrainKeeper.Simulation.Exploration;

/// <content>
/// The worlds in which the caller has a last database. That refuses by ending the local transaction, before the marker
/// or before the commit. It is never restored, because the rules assume that it keeps each commit. The operator also
/// acts while a program hibernates, and probes first.
/// </content>
internal sealed partial class ProgramRun
{
    /// <summary>The session has expired by then, and the worker has probed.</summary>
    private const long OperatorDelay = 2 * Schedule.LongTime;

    /// <summary>A program commits in its last database and in grains.</summary>
    public static void OfLastWithGrains(Schedule schedule, Action<string>? listener)
    {
        var run = new ProgramRun(schedule, listener, ["shop"], [], "grains", last: ["orders"]);
        run.Run(new TransactionPlan(run._world.Databases, []));
    }

    /// <summary>A program commits in its last database, and calls a service whose database prepares.</summary>
    public static void OfLastWithService(Schedule schedule, Action<string>? listener, bool isAhead)
    {
        var run = new ProgramRun(schedule, listener, ["shop", "stock"], ["items"], null, last: ["orders"])
        {
            // A record that was created ahead differs only in the tree.
            Omitted = isAhead ? Deviations.Restore : Deviations.None,
        };
        var (programs, databases) = (run._world.Programs, run._world.Databases);
        run.Run(new([databases[0]], [new PlannedCall(programs[1], new([databases[1]], []))]) { IsAhead = isAhead });
    }

    /// <summary>
    /// A program with a last database and grains makes two calls to an open branch. The worker also knows a copy of
    /// that database.
    /// </summary>
    public static void OfLastWithCart(Schedule schedule, Action<string>? listener)
    {
        var run = new ProgramRun(
            schedule, listener, ["shop", "stock", "stock2"], ["items"], "grains", last: ["orders", "copy"])
        {
            Omitted = Deviations.Restore,
        };
        var (programs, databases) = (run._world.Programs, run._world.Databases);
        var call = new PlannedCall(programs[1], new([databases[2]], [])) { Other = programs[2] };
        run.Run(new TransactionPlan([databases[0], databases[3]], [call, call]));
    }

    // Unlike a prepared transaction, the open one of a last database can still commit after the operator's decision.
    private void CallOperatorMeanwhile(ModelProcess hibernating)
    {
        if (hibernating == _world.Programs[0] && _world.LastDatabases is not [])
        {
            Loop.After(OperatorDelay, () => ModelOperator.Act(_world).ForEach(c => _trace.Write("operator", $"{c}")));
        }
    }
}
