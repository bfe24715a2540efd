using System.CommandLine;
using System.CommandLine.Completions;
using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Shell;
using GrainKeeper.Console.Standby;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Commands;

/// <summary>Shared by all commands: the options before the command, and the connection to the ensemble.</summary>
internal sealed class CommandContext
{
    internal const string ServerVariable = "GK_SERVER";
    internal const string ClusterVariable = "GK_CLUSTER";

    /// <summary>A running server answers within this time, even under load.</summary>
    private static readonly TimeSpan _grace = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan _pollInterval = TimeSpan.FromMilliseconds(250);

    private static readonly string _defaultServer = $"localhost:{ConnectString.DefaultPort}";

    private readonly Option<string?> _server;
    private readonly Option<string> _tree;
    private readonly Option<string> _cluster;
    private readonly Option<int> _timeout;
    private readonly Option<string?> _auth;
    private readonly Option<int> _maxFrame;
    private readonly TlsOptions _tls;
    private readonly ConditionalWeakTable<ParseResult, ConnectString> _activeServers = [];

    internal CommandContext(Terminal terminal)
    {
        Terminal = terminal;
        _tls = new TlsOptions();
        _server = new("--server", "-S")
        {
            Description = $"Servers to try, in random order, and an optional chroot: host:port,host:port/chroot (gateway or client ports). Default: ${ServerVariable}, else localhost:{ConnectString.DefaultPort}",
            Recursive = true,
        };
        _tree = new("--tree", "-T") { Description = "The tree", DefaultValueFactory = _ => TreeName.Root, Recursive = true };
        _cluster = new("--cluster") 
        {
            Description = $"The ensemble's name (clusterId). Default: ${ClusterVariable}, else grainkeeper",
            DefaultValueFactory = _ => Environment.GetEnvironmentVariable(ClusterVariable) is { Length: > 0 } named ? named : "grainkeeper",
            Recursive = true,
        };
        _timeout = new("--timeout") 
        {
            Description = "Timeout for connecting and for each answer, in seconds or with a unit such as 5m. "
                + "Without it, init and recover wait 2m, and migrate switch 30s",
            DefaultValueFactory = _ => 15,
            CustomParser = NumberParser.Between(1, 3_600, NumberUnit.Seconds),
            Recursive = true,
        };
        _auth = new("--auth")
        {
            Description = "Credentials: scheme:text, for digest digest:user:password. Prefer the variable GK_AUTH, which does not appear in process lists",
            Recursive = true,
        };
        _maxFrame = new("--max-frame")
        {
            Description = "The maximum size of a request in bytes, at most the servers' jute.maxbuffer",
            DefaultValueFactory = _ => GrainKeeperClientOptions.DefaultMaxFrame,
            CustomParser = NumberParser.Between(1_024, GrainKeeperClientOptions.MaxFrameLimit),
            Recursive = true,
        };
    }

    /// <summary>Creates the context of a command in a shell. Options that its line does not set come from the command line that started the shell.</summary>
    internal CommandContext(CommandContext outer, ShellSession shell)
    {
        (Terminal, Shell) = (outer.Terminal, shell);
        (_server, _tree, _cluster, _timeout, _auth, _maxFrame, _tls) = (outer._server, outer._tree, outer._cluster, outer._timeout, outer._auth, outer._maxFrame, outer._tls);
    }

    internal Terminal Terminal { get; }

    /// <summary>The shell; null when the command does not run in a shell.</summary>
    internal ShellSession? Shell { get; }

    internal IEnumerable<Option> Options => [_server, _tree, _cluster, _timeout, _auth, _maxFrame, .. _tls.All];

    /// <summary>Returns the name of the tree that a command uses.</summary>
    internal string Tree(ParseResult parsed) => Value(parsed, _tree)!;

    /// <summary>Returns the tree that the command line names; null when it names none.</summary>
    internal string? ExplicitTreeOf(ParseResult parsed) => IsGiven(parsed, _tree) ? Tree(parsed) : null;

    /// <summary>Returns a function that selects the root tree; null when the command line already selects it.</summary>
    internal Func<GrainKeeperClientOptions, GrainKeeperClientOptions>? InRootTree(ParseResult parsed) =>
        Tree(parsed) == TreeName.Root ? null : options => options with { Tree = TreeName.Root };

    internal TimeSpan TimeoutOf(ParseResult parsed) => TimeSpan.FromSeconds(Value(parsed, _timeout));

    internal int MaxFrameOf(ParseResult parsed) => Value(parsed, _maxFrame);

    /// <summary>Returns the timeout given on the command line; null when it has none.</summary>
    internal TimeSpan? ExplicitTimeoutOf(ParseResult parsed) => IsGiven(parsed, _timeout) ? TimeoutOf(parsed) : null;

    /// <summary>Creates an argument for a node's path, which shells can complete.</summary>
    /// <param name="description">The argument's description.</param>
    /// <param name="isOptional">Whether the path may be omitted. It then defaults to the shell's current node, or to / outside of a shell.</param>
    internal Argument<string> PathArgument(string description = "The node's path", bool isOptional = false)
    {
        var argument = new Argument<string>("path") { Description = description };
        if (isOptional)
        {
            argument.DefaultValueFactory = _ => Shell?.CurrentPath ?? "/";
        }

        argument.CompletionSources.Add(completion => PathCompletion.Complete(this, completion));
        return argument;
    }

    /// <summary>Returns the absolute path of an argument. In a shell, relative paths start at the current node.</summary>
    internal string PathOf(ParseResult parsed, Argument<string> path) => Resolve(parsed.GetValue(path)!);

    /// <summary>Returns the path of a node to create. A trailing slash is kept, so that the name of a sequential node can consist of only its number.</summary>
    internal string NewPathOf(ParseResult parsed, Argument<string> path) =>
        PathOf(parsed, path) is var node && Shell is not null && node.Length > 1 && parsed.GetValue(path)!.EndsWith('/') ? node + "/" : node;

    /// <summary>
    /// Returns " below PATH" for an empty result in the shell, where the path is implicit. Scripts may compare the
    /// output of a single command, so that stays the same.
    /// </summary>
    internal string ScopeOf(ParseResult parsed, Argument<string> path) =>
        Shell is not null && PathOf(parsed, path) is not "/" and var node
            ? $" below {TerminalText.Escape(node)}"
            : string.Empty;

    internal string Resolve(string path) => Shell?.Resolve(path) ?? path;

    /// <summary>
    /// If the command line names both ensembles of a pair, limits <see cref="ClientOptions"/> to the active one. A
    /// command calls this before it sends requests without a session.
    /// </summary>
    /// <returns>Null unless only servers of a standby answer.</returns>
    internal async Task<OnlyStandby?> SelectActiveAsync(
        ParseResult parsed, CancellationToken token, bool asksSingleServer = false)
    {
        var options = ClientOptions(parsed);
        var (active, standby) = options.Servers.Servers.Count > 1 || asksSingleServer
            ? await ActiveEnsemble.FindAsync(options, token)
            : default;
        if (active is not null && active.Servers.Count < options.Servers.Servers.Count)
        {
            _activeServers.AddOrUpdate(parsed, active);
        }

        return standby;
    }

    /// <summary>Returns the options of a client.</summary>
    /// <exception cref="UsageException">The server list is not valid.</exception>
    /// <exception cref="ArgumentException">Another option is not valid.</exception>
    internal GrainKeeperClientOptions ClientOptions(ParseResult parsed)
    {
        var tls = _tls.Read(o => Value(parsed, o), o => Value(parsed, o));
        var servers = NamedServers(parsed) ?? _defaultServer;
        try
        {
            var timeout = TimeoutOf(parsed);
            var options = new GrainKeeperClientOptions
            {
                Servers = _activeServers.TryGetValue(parsed, out var active) ? active : ConnectString.Parse(servers),
                Tree = Tree(parsed),
                ClusterId = Value(parsed, _cluster)!,
                AttemptTimeout = timeout < TimeSpan.FromSeconds(5) ? timeout : TimeSpan.FromSeconds(5),
                ConnectTimeout = timeout,
                QueueTimeout = timeout,
                MaxFrame = Value(parsed, _maxFrame),
                Description = "gk",
                DefaultAcl = AclList.Open,
                Tls = tls,
            };
            options.Validate();
            return options;
        }
        catch (FormatException e)
        {
            throw new UsageException(e.Message);
        }
    }

    /// <summary>
    /// After an error of the default server, says how to name another. gk never tries the ports of <c>dev</c> itself:
    /// a script would change that ensemble while its own server is down.
    /// </summary>
    internal async Task ExplainDefaultServerAsync(ParseResult parsed, Exception error)
    {
        if (error.Message.Contains(_defaultServer, StringComparison.Ordinal) && NamedServers(parsed) is null)
        {
            await Terminal.Error.WriteLineAsync(
                $"gk: {_defaultServer} is the default: name your servers with --server or {ServerVariable}. "
                + "For 'grainkeeper dev' or 'demo', use --server localhost:21801");
        }
    }

    /// <summary>Returns the credentials of the command line, and those added to the shell since its start.</summary>
    /// <exception cref="UsageException">The credentials contain no scheme.</exception>
    internal IReadOnlyList<ClientCredentials> Credentials(ParseResult parsed)
    {
        IReadOnlyList<ClientCredentials> later = IsGiven(parsed, _auth) ? [] : Shell?.Credentials ?? [];
        if ((Value(parsed, _auth) ?? Environment.GetEnvironmentVariable("GK_AUTH")) is not { Length: > 0 } auth)
        {
            return later;
        }

        var colon = auth.IndexOf(':', StringComparison.Ordinal);
        return colon >= 1
            ? [new ClientCredentials(auth[..colon], Encoding.UTF8.GetBytes(auth[(colon + 1)..])), .. later]
            : throw new UsageException("the credentials have no scheme: write scheme:text, for example digest:user:password");
    }

    /// <summary>Runs an action with a session. Closes the session afterwards, unless it belongs to the shell.</summary>
    internal async Task<int> WithClientAsync(
        ParseResult parsed, Func<GrainKeeperClient, Task<int>> action, CancellationToken token, Func<GrainKeeperClientOptions, GrainKeeperClientOptions>? adapt = null)
    {
        if (Shell is not null && adapt is null && !NamesAnotherSession(parsed)
            && !_activeServers.TryGetValue(parsed, out _))
        {
            return await action(Shell.Client);
        }

        var options = ClientOptions(parsed);
        await using var client = await ConnectAsync(parsed, adapt is null ? options : adapt(options), token);
        return await action(client);
    }

    /// <summary>Lets a session send the largest requests that the servers accept, unless a limit is given.</summary>
    internal Task AdoptFrameLimitAsync(ParseResult parsed, GrainKeeperClient client, CancellationToken token) =>
        IsGiven(parsed, _maxFrame) ? Task.CompletedTask : client.AdoptFrameLimitAsync(token);

    /// <summary>Opens a session with the identities of the command line.</summary>
    internal async Task<GrainKeeperClient> ConnectAsync(ParseResult parsed, GrainKeeperClientOptions options, CancellationToken token)
    {
        // Servers that accept only authenticated clients close a connection that does not begin with credentials.
        var credentials = Credentials(parsed);
        var client = GrainKeeperClient.Start(options with { Credentials = credentials });
        try
        {
            await WaitAsync(parsed, client, token);
            foreach (var own in credentials)
            {
                // Reports credentials that the servers do not accept.
                await client.AddAuthAsync(own.Scheme, own.Auth, token);
            }

            return client;
        }
        catch
        {
            await client.DisposeAsync();
            throw;
        }
    }

    /// <summary>
    /// Waits for a session. If all servers refuse connections, an interactive user gets the reason at once, unless the command line sets a timeout. Scripts always wait for the full timeout, because they may have started the servers just before.
    /// </summary>
    private async Task WaitAsync(ParseResult parsed, GrainKeeperClient client, CancellationToken token)
    {
        var connected = client.ConnectedAsync(token);
        var begun = Stopwatch.GetTimestamp();
        for (var isReported = false; await Task.WhenAny(connected, Task.Delay(_pollInterval, token)) != connected;)
        {
            var waited = Stopwatch.GetElapsedTime(begun);
            if (waited >= _grace && client.ConnectionRefusal is { } refusal)
            {
                var message = $"no server accepts connections ({refusal})";
                if (client.AllEndpointsForeign)
                {
                    throw new ConnectionLossException(message);
                }

                if (Terminal.ErrorIsScreen && ExplicitTimeoutOf(parsed) is null)
                {
                    throw new ConnectionLossException($"{message}: check that the servers run and that the ports are correct, or use --timeout to wait for servers that are starting");
                }

                await Terminal.Error.WriteLineAsync($"gk: {message}; retrying for up to {TimeoutOf(parsed).TotalSeconds:0} s");
                break;
            }

            if (!isReported && waited >= Terminal.LongWait && (client.ConnectFailures ?? (Terminal.ErrorIsScreen ? "no server has answered yet" : null)) is { } trouble)
            {
                isReported = true;
                await Terminal.Error.WriteLineAsync($"gk: still connecting ({trouble}); retrying for up to {TimeoutOf(parsed).TotalSeconds:0} s");
            }
        }

        await connected;
    }

    /// <summary>Runs one operation with a session, within the timeout.</summary>
    internal Task<int> OperateAsync(
        ParseResult parsed,
        Func<GrainKeeperClient, CancellationToken, Task> operation,
        CancellationToken token,
        Func<GrainKeeperClientOptions, GrainKeeperClientOptions>? adapt = null) =>
        WithClientAsync(
            parsed,
            async client =>
            {
                await LimitAsync(parsed, limited => operation(client, limited), token);
                return ExitCode.Ok;
            },
            token,
            adapt);

    /// <summary>Runs one operation that accesses nodes outside of the chroot, such as quotas and the server list. The chroot is passed to the operation.</summary>
    internal Task<int> OperateOnWholeTreeAsync(ParseResult parsed, Func<GrainKeeperClient, string, CancellationToken, Task> operation, CancellationToken token)
    {
        var chroot = ClientOptions(parsed).Servers.Chroot;
        return OperateAsync(
            parsed,
            (client, limited) => operation(client, chroot, limited),
            token,
            chroot.Length == 0 ? null : options => options with { Servers = options.Servers with { Chroot = string.Empty } });
    }

    /// <summary>Runs an action within the timeout.</summary>
    /// <exception cref="TimeoutException">The timeout expired.</exception>
    internal async Task LimitAsync(ParseResult parsed, Func<CancellationToken, Task> action, CancellationToken token)
    {
        var timeout = TimeoutOf(parsed);
        using var limit = new CancellationTokenSource(timeout, Terminal.Clock);
        using var either = CancellationTokenSource.CreateLinkedTokenSource(token, limit.Token);
        try
        {
            await action(either.Token);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            throw new TimeoutException($"no answer within {timeout.TotalSeconds:0} s, the operation may or may not have been executed: check 'gk status', or increase --timeout");
        }
    }

    private string? NamedServers(ParseResult parsed) => Value(parsed, _server)
        ?? TlsOptions.Variable(ServerVariable)
        ?? (_tls.Read(o => Value(parsed, o), o => Value(parsed, o)) is null
            ? TlsOptions.Variable("GK_PLAINTEXT_SERVER")
            : null);

    private bool NamesAnotherSession(ParseResult parsed) => _tls.All.Concat([_server, _tree, _cluster, _auth, _maxFrame]).Any(o => IsGiven(parsed, o));

    private static bool IsGiven(ParseResult parsed, Option option) => parsed.GetResult(option) is { Implicit: false };

    private T? Value<T>(ParseResult parsed, Option<T> option) =>
        Shell is null || IsGiven(parsed, option) ? parsed.GetValue(option) : Shell.Outer.GetValue(option);
}

/// <summary>Exit codes of <c>gk</c>.</summary>
internal static class ExitCode
{
    /// <summary>The command succeeded.</summary>
    internal const int Ok = 0;

    /// <summary>The ensemble rejected the operation, or no server answered.</summary>
    internal const int Failed = 1;

    /// <summary>The command line is invalid; nothing was executed.</summary>
    internal const int Usage = 2;

    /// <summary>The transaction was aborted; nothing has changed.</summary>
    internal const int Aborted = 3;

    /// <summary>The transaction's outcome is not known yet.</summary>
    internal const int InDoubt = 4;
}

/// <summary>The command line is invalid, or asks for something impossible. The message names the problem and the remedy.</summary>
internal sealed class UsageException(string message) : Exception(message);

/// <summary>The options before a command that configure TLS.</summary>
internal sealed class TlsOptions
{
    internal const string Password = "GK_TLS_PASSWORD";
    private const string TrustPassword = "GK_TLS_TRUST_PASSWORD";

    private readonly Option<bool> _tls = new("--tls")
    {
        Description = "Connect with TLS. The following options imply it, "
            + "and so do their variables GK_TLS_TRUST, GK_TLS_CERT and GK_TLS_NAME",
        Recursive = true,
    };

    private readonly Option<string?> _trust = new("--tls-trust")
    {
        Description = $"File with the trusted certificate authorities of the servers, PEM, PKCS#12 or JKS; its password is read from the variable {TrustPassword} or {Password}. Default: the authorities that this machine trusts",
        Recursive = true,
    };

    private readonly Option<string?> _certificate = new("--tls-cert")
    {
        Description = $"File with the client's certificate and key, PEM, PKCS#12 or JKS; its password is read from the variable {Password}", Recursive = true,
    };

    private readonly Option<string?> _name = new("--tls-name") { Description = "The name that the servers' certificates must contain. Default: the host name of the connection", Recursive = true };

    internal IEnumerable<Option> All => [_tls, _trust, _certificate, _name];

    /// <summary>Returns the TLS options of a command line.</summary>
    /// <param name="value">Returns the value of an option.</param>
    /// <param name="flag">Returns the value of a flag.</param>
    internal ClientTls? Read(Func<Option<string?>, string?> value, Func<Option<bool>, bool> flag)
    {
        var trust = value(_trust) ?? Variable("GK_TLS_TRUST");
        var certificate = value(_certificate) ?? Variable("GK_TLS_CERT");
        var name = value(_name) ?? Variable("GK_TLS_NAME");
        return flag(_tls) || (trust ?? certificate ?? name) is not null
            ? new ClientTls
            {
                ServerName = name,
                TrustFile = trust,
                TrustPassword = trust is null ? null : Variable(TrustPassword) ?? Variable(Password),
                CertificateFile = certificate,
                CertificatePassword = certificate is null ? null : Variable(Password),
            }
            : null;
    }

    internal static string? Variable(string name) =>
        Environment.GetEnvironmentVariable(name) is { Length: > 0 } value ? value : null;
}

/// <summary>Completes the paths of nodes by querying the ensemble. Failures are ignored, because messages would disturb the prompt.</summary>
internal static class PathCompletion
{
    /// <summary>Maximum number of suggestions.</summary>
    internal const int MaxCompletions = 200;

    /// <summary>Characters with a special meaning in shells.</summary>
    private const string Special = "'\"\\`$;&|<>(){}[]*?!";

    /// <summary>Limits the wait, because the user has pressed a key and expects a result. A timeout on the command line overrides it.</summary>
    private static readonly TimeSpan CompletionTimeout = TimeSpan.FromSeconds(3);

    internal static IEnumerable<string> Complete(CommandContext context, CompletionContext completion)
    {
        try
        {
            // The interface for completions is synchronous. Blocking is safe, because a console program has no synchronization context.
            return Task.Run(() => CompleteAsync(context, completion)).GetAwaiter().GetResult();
        }
        catch (Exception e) when (e is GrainKeeperException or UsageException or ArgumentException or TimeoutException or OperationCanceledException or IOException)
        {
            return [];
        }
    }

    /// <summary>Splits a word into the parent's path as typed and the prefix of the child's name.</summary>
    internal static (string Folder, string Name) Split(string word)
    {
        var slash = word.LastIndexOf('/');
        return (word[..(slash + 1)], word[(slash + 1)..]);
    }

    private static async Task<IEnumerable<string>> CompleteAsync(CommandContext context, CompletionContext completion)
    {
        var (folder, begin) = Split(completion.WordToComplete);
        if (context.Shell is null && folder.Length == 0)
        {
            return ["/"];
        }

        using var limit = new CancellationTokenSource(context.ExplicitTimeoutOf(completion.ParseResult) ?? CompletionTimeout);
        IEnumerable<string> names = [];
        await context.WithClientAsync(
            completion.ParseResult,
            async client =>
            {
                names = await NamesAsync(client, context.Resolve(folder.Length == 0 ? "." : folder), begin, limit.Token);
                return ExitCode.Ok;
            },
            limit.Token);
        return names.Select(name => folder + name);
    }

    private static async Task<IEnumerable<string>> NamesAsync(GrainKeeperClient client, string folder, string begin, CancellationToken token)
    {
        var path = folder.Length > 1 ? folder.TrimEnd('/') : folder;
        var names = (await client.GetChildrenPageAsync(path, limit: MaxCompletions, prefix: begin.Length == 0 ? null : begin, cancellationToken: token)).Names.Where(n => !n.Any(IsUnfit)).ToList();
        names.RemoveAll(name => TerminalText.Escape(name) != name);
        var stats = await Task.WhenAll(names.Select(n => client.ExistsAsync(path == "/" ? "/" + n : $"{path}/{n}", cancellationToken: token)));
        return names.Zip(stats, (name, stat) => stat is { NumChildren: > 0 } ? name + "/" : name);
    }

    // Such a name would need quotes, and the rules for them differ between shells. Without quotes the shell could execute a part of it.
    private static bool IsUnfit(char c) => char.IsWhiteSpace(c) || char.IsControl(c) || Special.Contains(c, StringComparison.Ordinal);
}
