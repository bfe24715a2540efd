using System.Diagnostics;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reports statements to the <see cref="WorkStatements"/> of their flow. Before MySqlConnector sends one, it passes
/// the tags of its session to the listeners of traces.
/// </summary>
internal static class MySqlStatements
{
    private const string Statement = "Execute";

    [ThreadStatic]
    private static MySqlResource? _enlisting;

    /// <summary>Starts the listener, which lasts as long as the process. Call it once.</summary>
    public static void Listen() => ActivitySource.AddActivityListener(new()
    {
        ShouldListenTo = source => source.Name == "MySqlConnector",
        Sample = Sample,
        ActivityStopped = End,
    });

    /// <summary>Sets <see cref="MySqlResource.Tags"/> by a statement. The driver traces that at once.</summary>
    /// <param name="resource">The resource on whose connection the statement runs.</param>
    /// <param name="start">Starts the statement.</param>
    public static T Identify<T>(MySqlResource resource, Func<T> start)
        where T : Task
    {
        WorkStatements.Listen();
        _enlisting = resource;
        try
        {
            return start();
        }
        finally
        {
            _enlisting = null;
        }
    }

    private static ActivitySamplingResult Sample(ref ActivityCreationOptions<ActivityContext> options)
    {
        if (options.Name != Statement)
        {
            return ActivitySamplingResult.None;
        }

        _enlisting?.Tags ??= options.Tags;
        return AmbientWork.Current is { } work ? Admit(work.Statements, options.Tags) : ActivitySamplingResult.None;
    }

    // A separate method, because its closure would be allocated for each statement outside of a work.
    private static ActivitySamplingResult Admit(WorkStatements statements, object? tags)
    {
        var isEnlisted = statements.Count<MySqlResource>(TryCount) > 0;
        if (!isEnlisted && IsCancelling())
        {
            return ActivitySamplingResult.None;
        }

        WorkStatements.Require(isEnlisted);
        return statements.Traces is null ? ActivitySamplingResult.None : ActivitySamplingResult.AllData;

        bool TryCount(MySqlResource resource)
        {
            if (!ReferenceEquals(resource.Tags, tags))
            {
                return false;
            }

            resource.Statements++;
            resource.StatementStart = Stopwatch.GetTimestamp();
            return true;
        }
    }

    private static void End(Activity statement)
    {
        if (statement.OperationName == Statement
            && AmbientWork.Current?.Statements is { Traces: { } traces } statements)
        {
            foreach (var resource in statements.FindSession<MySqlResource>(statement.GetTagItem("db.connection_id")))
            {
                resource.StatementStart = 0;
                traces.Add(statement, resource);
            }
        }
    }

    // The driver cancels a statement by a synchronous KILL QUERY on a new connection, whose tags are like any others.
    private static bool IsCancelling() => new StackTrace().GetFrames().Select(DiagnosticMethodInfo.Create)
        .Any(method => method is { Name: "Cancel" } && method.DeclaringTypeName == typeof(MySqlConnection).FullName);
}
