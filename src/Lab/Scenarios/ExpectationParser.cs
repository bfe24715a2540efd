using GrainKeeper.Lab.Clients;

namespace GrainKeeper.Lab.Scenarios;

/// <summary>Parses the arguments of <c>expect</c> and <c>await</c>.</summary>
internal static class ExpectationParser
{
    /// <summary>The states of a server that a scenario can expect.</summary>
    internal static readonly string[] ServerStates = ["looking", "following", "leading", "observing", "down"];

    /// <summary>The states of a transaction's party that a scenario can expect.</summary>
    internal static readonly string[] PartyStates = ["initial", "preparing", "in-doubt", "committed", "aborted", "down"];

    private static readonly string[] CallerWords = ["committed", "aborted", "in-doubt", "nothing"];

    internal static Expectation Read(ScenarioTokenizer reader, ScenarioNames cast, IEnumerable<string> transactions)
    {
        var word = reader.Word("an expectation");
        return word switch
        {
            "leader" => ReadLeader(reader, cast),
            "epoch" => new Expectation.Epoch(reader.Number("epoch", 1, int.MaxValue)),
            "same" => new Expectation.IdenticalReplicas(),
            "agreement" => new Expectation.SplitDecision(false),
            "split" => new Expectation.SplitDecision(true),
            "caller" => ReadCaller(reader, transactions),
            _ when cast.ServerNames.Contains(word) => ReadServer(word, reader),
            _ when cast.Clients.Contains(word) => ReadClient(word, reader),
            _ when cast.TransactionHostNames.Contains(word) => ReadParty(word, reader, cast),
            _ when cast.Databases.Contains(word) && reader.Skip("locked") => new Expectation.Locked(word, true),
            _ when cast.Databases.Contains(word) && reader.Skip("free") => new Expectation.Locked(word, false),
            _ when cast.Databases.Contains(word) || cast.Programs.Contains(word) =>
                new Expectation.State(word, OneOf(reader, PartyStates)),
            _ when cast.Programs.Count > 0 => throw reader.CreateError(
                $"'{word}' is not an expectation: use a program, a database, or one of caller, agreement, split"),
            _ => throw reader.CreateError($"'{word}' is not an expectation: use a server, client, participant, or one of leader, epoch, same, caller, agreement, split"),
        };
    }

    private static Expectation ReadLeader(ScenarioTokenizer reader, ScenarioNames cast) =>
        reader.Skip("none") ? new Expectation.Leader(null)
        : reader.Skip("any") ? new Expectation.SomeLeader()
        : new Expectation.Leader(ScenarioNames.Name(reader, "server", cast.ServerNames));

    private static Expectation.CallerOutcome ReadCaller(ScenarioTokenizer reader, IEnumerable<string> transactions) =>
        new(ScenarioNames.Name(reader, "transaction", transactions), OneOf(reader, CallerWords));

    private static Expectation ReadServer(string server, ScenarioTokenizer reader)
    {
        if (reader.Skip("holds"))
        {
            return new Expectation.Node(server, ScenarioParser.Path(reader), reader.Remainder("data"));
        }

        return reader.Skip("lacks") ? new Expectation.Node(server, ScenarioParser.Path(reader), null) : new Expectation.State(server, OneOf(reader, ServerStates));
    }

    private static Expectation ReadClient(string client, ScenarioTokenizer reader)
    {
        if (reader.Skip("read"))
        {
            return new Expectation.ClientRead(client, reader.Remainder("data"));
        }

        var word = OneOf(reader, ["ok", "refused", "unknown", "unavailable", "waiting"]);
        var error = word == "refused" && !reader.AtEnd ? reader.Word("an error") : string.Empty;
        return new Expectation.Client(client, Enum.Parse<ClientOutcome>(word, ignoreCase: true), error);
    }

    private static Expectation ReadParty(string name, ScenarioTokenizer reader, ScenarioNames cast)
    {
        if (cast.Participants.Contains(name))
        {
            if (reader.Skip("locked"))
            {
                return new Expectation.Locked(name, true);
            }

            if (reader.Skip("free"))
            {
                return new Expectation.Locked(name, false);
            }

            if (reader.Skip("value"))
            {
                var value = reader.Word("a value");
                return new Expectation.Value(name, value == "none" ? null : value);
            }
        }

        return new Expectation.State(name, OneOf(reader, PartyStates));
    }

    private static string OneOf(ScenarioTokenizer reader, string[] words)
    {
        var word = reader.Word(string.Join(" or ", words));
        return words.Contains(word) ? word : throw reader.CreateError($"'{word}' is not valid here: use one of {string.Join(", ", words)}");
    }
}

/// <summary>An expectation of a scenario.</summary>
internal abstract record Expectation
{
    private Expectation()
    {
    }

    /// <summary>This server leads and serves; null means that no server does.</summary>
    internal sealed record Leader(string? Server) : Expectation;

    /// <summary>Exactly one server leads and serves.</summary>
    internal sealed record SomeLeader : Expectation;

    /// <summary>The leader has this epoch.</summary>
    internal sealed record Epoch(int Number) : Expectation;

    /// <summary>A process has this state.</summary>
    internal sealed record State(string Name, string Word) : Expectation;

    /// <summary>A node on a server has this data; null means that the node does not exist.</summary>
    internal sealed record Node(string Server, string Path, string? Data) : Expectation;

    /// <summary>All running servers have the same data.</summary>
    internal sealed record IdenticalReplicas : Expectation;

    /// <summary>A client's last request has this result, and this error if it was refused.</summary>
    internal sealed record Client(string Name, ClientOutcome Outcome, string Error) : Expectation;

    /// <summary>A client's last read returned this data.</summary>
    internal sealed record ClientRead(string Name, string Data) : Expectation;

    /// <summary>Whether a participant's lock is held.</summary>
    internal sealed record Locked(string Name, bool Held) : Expectation;

    /// <summary>A participant has this value; null means none.</summary>
    internal sealed record Value(string Name, string? Data) : Expectation;

    /// <summary>The caller of a transaction has received this outcome: committed, aborted, in-doubt, nothing.</summary>
    internal sealed record CallerOutcome(string Transaction, string Word) : Expectation;

    /// <summary>Whether parties have decided differently.</summary>
    internal sealed record SplitDecision(bool IsSplit) : Expectation;
}
