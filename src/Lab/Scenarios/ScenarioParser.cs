using System.Text;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Lab.Programs;

namespace GrainKeeper.Lab.Scenarios;

/// <summary>Parses scenario files. Each line has one statement; <c>#</c> starts a comment; processes are defined before the first command.</summary>
internal sealed class ScenarioParser
{
    private const int MaxText = 1_000;

    private readonly ScenarioNames _cast = new();
    private readonly List<string> _about = [];
    private readonly List<ScenarioStep> _steps = [];
    private readonly HashSet<string> _seen = [];
    private string? _title;
    private int _algorithm = 3;
    private bool _readOnly;

    private ScenarioParser()
    {
    }

    /// <summary>Parses a scenario.</summary>
    /// <param name="name">Its name.</param>
    /// <param name="text">The file's text.</param>
    /// <exception cref="ScenarioException">The text is invalid; the message names the line, the problem and the remedy.</exception>
    public static Scenario Parse(string name, string text)
    {
        if (Encoding.UTF8.GetByteCount(text) > Scenario.MaxBytes)
        {
            throw new ScenarioException(0, $"the scenario has more than {Scenario.MaxBytes} bytes: split it");
        }

        var parser = new ScenarioParser();
        var lines = text.Split('\n');
        if (lines.Length > Scenario.MaxLines)
        {
            throw new ScenarioException(Scenario.MaxLines + 1, $"the scenario has more than {Scenario.MaxLines} lines: split it");
        }

        for (var i = 0; i < lines.Length; i++)
        {
            var line = lines[i].Trim();
            if (line.Length > 0 && line[0] != '#')
            {
                parser.Read(new ScenarioTokenizer(i + 1, Checked(i + 1, line)));
            }
        }

        return parser.Make(name);
    }

    private static string Checked(int number, string line)
    {
        if (line.Length > MaxText)
        {
            throw new ScenarioException(number, $"the line has {line.Length} characters, at most {MaxText}: break it");
        }

        return line.Any(char.IsControl) ? throw new ScenarioException(number, "the line contains a control character: use spaces") : line;
    }

    private Scenario Make(string name)
    {
        ProgramParser.CheckCast(_cast);
        if (_cast.Servers == 0 && _cast.Participants.Count == 0 && _cast.Programs.Count == 0)
        {
            throw new ScenarioException(0, "the scenario has no processes: write 'servers 5' or 'participants a b c' at the top");
        }

        if (_cast.Servers == 0 && _cast.Observers > 0)
        {
            throw new ScenarioException(0, "observers need servers: write 'servers 3' at the top");
        }

        return new Scenario
        {
            Name = name,
            Title = _title ?? throw new ScenarioException(0, "the scenario has no title: start it with 'title …'"),
            About = _about,
            Servers = _cast.Servers,
            Observers = _cast.Observers,
            Algorithm = _algorithm,
            ReadOnlyMode = _readOnly,
            Clients = _cast.Clients,
            Participants = _cast.Participants,
            Acceptors = _cast.Acceptors,
            Programs = _cast.Programs,
            Databases = _cast.Databases,
            Steps = _steps,
        };
    }

    private void Read(ScenarioTokenizer reader)
    {
        var word = reader.Word("a command");
        if (!ReadSetup(word, reader))
        {
            if (ReadCommand(word, reader) is not { } command)
            {
                throw reader.CreateError($"'{word}' is not a command: 'docs/use/lab.md' lists them, and 'gk lab show NAME' prints an example");
            }

            reader.End();
            _steps.Add(new ScenarioStep(reader.Line, reader.Text, command));
        }
    }

    private bool ReadSetup(string word, ScenarioTokenizer reader)
    {
        switch (word)
        {
            case "title":
                _title = reader.Remainder("a title");
                break;
            case "about":
                _about.Add(reader.Remainder("a text"));
                return true;
            case "servers":
                _cast.Servers = reader.Number("number of servers", 1, Scenario.MaxServers);
                break;
            case "observers":
                _cast.Observers = reader.Number("number of observers", 1, Scenario.MaxOthers);
                break;
            case "algorithm":
                _algorithm = reader.Number("election algorithm", 0, 3);
                if (_algorithm == 1)
                {
                    throw reader.CreateError("election algorithm 1 is not supported: use 3, or 0 or 2");
                }

                break;
            case "read-only":
                _readOnly = true;
                break;
            case "clients":
                _cast.Add(_cast.Clients, reader, "client", Scenario.MaxOthers);
                break;
            case "participants":
                _cast.Add(_cast.Participants, reader, "participant", Scenario.MaxServers);
                break;
            case "programs" when !_cast.Clients.Contains(word):
                ProgramParser.ReadNames(reader, _cast, _cast.Programs, "program");
                break;
            case "databases" when !_cast.Clients.Contains(word):
                ProgramParser.ReadNames(reader, _cast, _cast.Databases, "database");
                break;
            case "acceptors":
                _cast.Acceptors = reader.Number("number of acceptors", 1, Scenario.MaxOthers);
                if (_cast.Acceptors % 2 == 0)
                {
                    throw reader.CreateError($"{_cast.Acceptors} acceptors: Paxos Commit needs an odd number, 1, 3 or 5");
                }

                break;
            default:
                return false;
        }

        reader.End();
        if (_steps.Count > 0)
        {
            throw reader.CreateError($"'{word}' defines processes or options: write it before line {_steps[0].Line}, which has the first command");
        }

        return _seen.Add(word) ? true : throw reader.CreateError($"'{word}' occurs twice: remove one");
    }

    private ScenarioCommand? ReadCommand(string word, ScenarioTokenizer reader) => word switch
    {
        "say" => new ScenarioCommand.Say(reader.Remainder("a text")),
        "start" => new ScenarioCommand.Start(Names(reader)),
        "crash" => ReadCrash(reader),
        "run" => new ScenarioCommand.Run(reader.Time("time")),
        "await" => ReadAwait(reader),
        "partition" => ReadPartition(reader),
        "heal" => new ScenarioCommand.Heal(),
        "drop" => ReadDrop(reader),
        "slow" => ReadSlow(reader),
        "connect" => ReadConnect(reader),
        "transaction" => ReadTransaction(reader),
        "expect" => new ScenarioCommand.Expect(ExpectationParser.Read(reader, _cast, TransactionNames)),
        "hide" => new ScenarioCommand.Show(false),
        "show" => new ScenarioCommand.Show(true),
        _ when _cast.Clients.Contains(word) => ReadAsk(word, reader),
        "commit" => new ScenarioCommand.Commit(ReadTransactionName(reader), ProgramParser.ReadWork(reader, _cast)),
        _ => null,
    };

    private IEnumerable<string> TransactionNames => _steps
        .Select(s => (s.Command as ScenarioCommand.Transaction)?.Name ?? (s.Command as ScenarioCommand.Commit)?.Name)
        .OfType<string>();

    private List<string> Names(ScenarioTokenizer reader)
    {
        if (reader.Skip("all"))
        {
            return [.. _cast.ProcessNames];
        }

        var names = new List<string>();
        do
        {
            names.Add(ScenarioNames.Name(reader, "process", _cast.ProcessNames));
        }
        while (!reader.AtEnd);
        return names;
    }

    private ScenarioCommand ReadCrash(ScenarioTokenizer reader)
    {
        var first = ScenarioNames.Name(reader, "process", _cast.ProcessNames);
        if (reader.Skip("before"))
        {
            return new ScenarioCommand.CrashAt(first, true, reader.Remainder("an action, such as 'forces commit' or 'PreCommit to b',"));
        }

        if (reader.Skip("after"))
        {
            return new ScenarioCommand.CrashAt(first, false, reader.Remainder("an action, such as 'forces commit' or 'PreCommit to b',"));
        }

        return new ScenarioCommand.Crash(reader.AtEnd ? [first] : [first, .. Names(reader)]);
    }

    private ScenarioCommand.Await ReadAwait(ScenarioTokenizer reader)
    {
        var parts = reader.Remainder("an expectation").Split(" within ", StringSplitOptions.TrimEntries);
        if (parts.Length != 2)
        {
            throw reader.CreateError($"'{reader.Text}' has no time limit: write 'await … within 10s'");
        }

        var limit = new ScenarioTokenizer(reader.Line, parts[1]);
        var time = limit.Time("time");
        limit.End();
        var expected = new ScenarioTokenizer(reader.Line, parts[0]);
        var expectation = ExpectationParser.Read(expected, _cast, TransactionNames);
        expected.End();
        return new ScenarioCommand.Await(expectation, time);
    }

    private ScenarioCommand.Partition ReadPartition(ScenarioTokenizer reader)
    {
        var groups = new List<IReadOnlyList<string>>();
        var named = new HashSet<string>();
        foreach (var part in reader.Remainder("groups").Split('|'))
        {
            var names = new ScenarioTokenizer(reader.Line, part.Trim());
            var group = new List<string>();
            while (!names.AtEnd)
            {
                var name = ScenarioNames.Name(names, "process or client", _cast.EndpointNames);
                group.Add(named.Add(name) ? name : throw reader.CreateError($"'{name}' is in two groups: remove one"));
            }

            groups.Add(group.Count > 0 ? group : throw reader.CreateError("a group is empty: add its processes, for example 'partition 1 2 | 3 4 5'"));
        }

        return groups.Count > 1 ? new ScenarioCommand.Partition(groups) : throw reader.CreateError("a partition needs two groups: write for example 'partition 1 2 | 3 4 5'");
    }

    private (string From, string To) Direction(ScenarioTokenizer reader)
    {
        var from = ScenarioNames.Name(reader, "process or client", _cast.EndpointNames);
        reader.Expect("->");
        return (from, ScenarioNames.Name(reader, "process or client", _cast.EndpointNames));
    }

    private ScenarioCommand.Drop ReadDrop(ScenarioTokenizer reader)
    {
        var count = reader.Skip("next") ? reader.Number("number of messages", 1, 1_000) : 1;
        var (from, to) = Direction(reader);
        return new ScenarioCommand.Drop(from, to, reader.AtEnd ? string.Empty : reader.Remainder("a word"), count);
    }

    private ScenarioCommand.Slow ReadSlow(ScenarioTokenizer reader)
    {
        var (from, to) = Direction(reader);
        return new ScenarioCommand.Slow(from, to, reader.Time("delay"));
    }

    private ScenarioCommand.Connect ReadConnect(ScenarioTokenizer reader)
    {
        var client = ScenarioNames.Name(reader, "client", _cast.Clients);
        reader.Expect("to");
        return new ScenarioCommand.Connect(client, ScenarioNames.Name(reader, "server", _cast.ServerNames), reader.Skip("read-only"));
    }

    private static ScenarioCommand.Ask ReadAsk(string client, ScenarioTokenizer reader)
    {
        var word = reader.Word("create, set, get, delete or sync");
        var type = word switch
        {
            "create" => OpCode.Create2,
            "set" => OpCode.SetData,
            "get" => OpCode.GetData,
            "delete" => OpCode.Delete,
            "sync" => OpCode.Sync,
            _ => throw reader.CreateError($"'{word}' is not a client request: use create, set, get, delete or sync"),
        };
        var path = Path(reader);
        return new ScenarioCommand.Ask(client, type, path, type is OpCode.Create2 or OpCode.SetData ? reader.Remainder("data") : string.Empty);
    }

    internal static string Path(ScenarioTokenizer reader)
    {
        var path = reader.Word("a path");
        return path.Length > 1 && path[0] == '/' && !path.EndsWith('/') ? path : throw reader.CreateError($"'{path}' is not a valid path: write for example /a");
    }

    private string ReadTransactionName(ScenarioTokenizer reader)
    {
        var name = reader.Word("a name for the transaction");
        if (name.Length > 12 || !name.All(char.IsAsciiLetterOrDigit) || TransactionNames.Contains(name))
        {
            throw reader.CreateError($"'{name}' is not a valid name for a transaction: use at most 12 letters and digits, and each name once");
        }

        return name;
    }

    private ScenarioCommand.Transaction ReadTransaction(ScenarioTokenizer reader)
    {
        var name = ReadTransactionName(reader);
        var word = reader.Word("2pc, 3pc or paxos");
        var protocol = word switch
        {
            "2pc" => CommitProtocol.TwoPhase,
            "3pc" => CommitProtocol.ThreePhase,
            "paxos" => CommitProtocol.PaxosCommit,
            _ => throw reader.CreateError($"'{word}' is not a protocol: use 2pc, 3pc or paxos"),
        };
        if (protocol == CommitProtocol.PaxosCommit && _cast.Acceptors == 0)
        {
            throw reader.CreateError("Paxos Commit needs acceptors: write 'acceptors 3' at the top");
        }

        if (_cast.Participants.Count == 0)
        {
            throw reader.CreateError("a transaction needs participants: write 'participants a b c' at the top");
        }

        var no = new List<string>();
        if (reader.Skip("no"))
        {
            do
            {
                no.Add(ScenarioNames.Name(reader, "participant", _cast.Participants));
            }
            while (!reader.AtEnd);
        }

        return new ScenarioCommand.Transaction(name, protocol, no);
    }
}

/// <summary>The names that a scenario's lines can use.</summary>
internal sealed class ScenarioNames
{
    private static readonly string[] Reserved = ["all", "any", "none", "coordinator", "leader", "servers", "agreement", "split", "value"];

    internal int Servers { get; set; }

    internal int Observers { get; set; }

    internal int Acceptors { get; set; }

    internal List<string> Clients { get; } = [];

    internal List<string> Participants { get; } = [];

    internal List<string> Programs { get; } = [];

    internal List<string> Databases { get; } = [];

    internal IEnumerable<string> ServerNames => Enumerable.Range(1, Servers + Observers).Select(i => $"{i}");

    /// <summary>The names of the transaction processes.</summary>
    internal IEnumerable<string> TransactionHostNames => Participants.Count == 0
        ? []
        : [Transactions.LabTransactionCluster.CoordinatorName, .. Participants, .. Enumerable.Range(1, Acceptors).Select(Transactions.LabTransactionCluster.AcceptorName)];

    /// <summary>The names of the processes that can start and crash.</summary>
    internal IEnumerable<string> ProcessNames =>
        [.. ServerNames, .. TransactionHostNames, .. Programs, .. Databases, .. WithPrograms(ProgramWorld.WorkerName)];

    /// <summary>The names of all senders and receivers of messages.</summary>
    internal IEnumerable<string> EndpointNames => [.. Clients, .. ProcessNames, .. WithPrograms(ProgramWorld.TreeName)];

    /// <summary>Adds the names defined by a line.</summary>
    internal void Add(List<string> names, ScenarioTokenizer reader, string what, int max)
    {
        while (reader.TryWord(out var name))
        {
            if (name.Length > 12 || !char.IsAsciiLetterLower(name[0]) || !name.All(c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c)))
            {
                throw reader.CreateError($"'{name}' is not a valid name for a {what}: use a lower-case letter, then at most 11 letters and digits");
            }

            if (Reserved.Contains(name) || name.StartsWith("acceptor", StringComparison.Ordinal)
                || Clients.Concat(Participants).Concat(Programs).Concat(Databases).Contains(name))
            {
                throw reader.CreateError($"the name '{name}' is already used: choose another");
            }

            names.Add(name);
        }

        if (names.Count is 0 || names.Count > max)
        {
            throw reader.CreateError($"{names.Count} {what}s: use 1 to {max}");
        }
    }

    /// <summary>Reads the next word, which must be one of the known names.</summary>
    internal static string Name(ScenarioTokenizer reader, string what, IEnumerable<string> known)
    {
        var name = reader.Word(what);
        string[] names = [.. known];
        return names.Contains(name)
            ? name
            : throw reader.CreateError(names.Length == 0
                ? $"'{name}': the scenario has no {what}; define them at the top"
                : $"'{name}' is not a {what} of this scenario: use one of {string.Join(", ", names)}");
    }

    private string[] WithPrograms(string name) => Programs.Count > 0 ? [name] : [];
}
