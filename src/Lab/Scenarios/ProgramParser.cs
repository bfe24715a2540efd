using GrainKeeper.Lab.Programs;

namespace GrainKeeper.Lab.Scenarios;

/// <summary>Parses the lines about programs and their databases.</summary>
internal static class ProgramParser
{
    // Other scenarios may use these names, so only these lines refuse them.
    private static readonly string[] Reserved =
    [
        ProgramWorld.TreeName, ProgramWorld.WorkerName, "calls", "caller", "epoch", "same",
    ];

    /// <summary>Reads the names of programs or databases.</summary>
    internal static void ReadNames(ScenarioTokenizer reader, ScenarioNames cast, List<string> names, string what)
    {
        cast.Add(names, reader, what, Scenario.MaxOthers);
        if (names.Find(Reserved.Contains) is { } name)
        {
            throw reader.CreateError($"the name '{name}' is already used: choose another");
        }
    }

    /// <summary>Checks that programs and databases occur together, and without other processes.</summary>
    internal static void CheckCast(ScenarioNames cast)
    {
        if (cast.Programs.Count > 0 != cast.Databases.Count > 0)
        {
            throw new ScenarioException(
                0, "programs and databases need each other: write 'programs shop' and 'databases a b' at the top");
        }

        if (cast.Programs.Count > 0
            && cast.Servers + cast.Observers + cast.Acceptors + cast.Clients.Count + cast.Participants.Count > 0)
        {
            throw new ScenarioException(
                0, "programs have their own tree: remove the servers, observers, clients, participants and acceptors");
        }
    }

    /// <summary>Reads <c>by PROGRAM in DATABASE… [calls PROGRAM in DATABASE…]</c>.</summary>
    internal static ProgramWork ReadWork(ScenarioTokenizer reader, ScenarioNames cast)
    {
        reader.Expect("by");
        var (program, databases) = ReadPart(reader, cast, out var calls);
        if (!calls)
        {
            return new(program, databases, null);
        }

        var (service, own) = ReadPart(reader, cast, out calls);
        return calls || service == program
            ? throw reader.CreateError("a program calls one other program: remove a call")
            : new(program, databases, new(service, own, null));
    }

    private static (string Program, List<string> Databases) ReadPart(
        ScenarioTokenizer reader, ScenarioNames cast, out bool calls)
    {
        var program = ScenarioNames.Name(reader, "program", cast.Programs);
        reader.Expect("in");
        List<string> databases = [];
        do
        {
            var name = ScenarioNames.Name(reader, "database", cast.Databases);
            databases.Add(
                databases.Contains(name) ? throw reader.CreateError($"'{name}' occurs twice: remove one") : name);
            calls = reader.Skip("calls");
        }
        while (!calls && !reader.AtEnd);
        return (program, databases);
    }
}

/// <summary>The part of one program in a transaction.</summary>
/// <param name="Program">The program.</param>
/// <param name="Databases">The databases that it changes.</param>
/// <param name="Call">The branch of the service that it calls, or null.</param>
internal sealed record ProgramWork(string Program, IReadOnlyList<string> Databases, ProgramWork? Call);
