using System.CommandLine;
using System.Diagnostics;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Commands.Dev;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary>
/// Runs in a server of the demo, and injects the faults that its parent process requests. Only <c>demo server</c>
/// registers it. That command reads no configuration, and always joins the demo's five servers on 127.0.0.1.
/// </summary>
internal sealed class DemoServer(IServiceProvider services) : IParentRequestHandler, IIncomingGrainCallFilter
{
    // The others notice a killed server at once, so long timeouts cost no time. They tolerate a busy machine.
    private static readonly string[] Settings =
    [
        "balanceLeaders=false", "thriftyDelay=0", "syncTimeout=30000", "initTimeout=60000",
        "transactions.voteTimeout=60000", "transactions.roundTrip=20000", "transactions.resourcePatience=60000",
        "transactions.logPatience=60000",
    ];

    private volatile CrashPoint? _crash;
    private TaskCompletionSource _resumed = new();

    public static Command CreateCommand()
    {
        var (id, port) = (new Argument<int>("id"), new Argument<int>("port"));
        var directory = new Argument<string>("directory");
        var command = new Command("server") { id, port, directory };
        command.Hidden = true;
        command.SetAction((parse, _) =>
            RunAsync(parse.GetValue(id), DemoEnsemble.OptionsOf(parse.GetValue(directory)!, parse.GetValue(port))));
        return command;
    }

    public async Task<string> AnswerAsync(string request)
    {
        switch (request.Split(' '))
        {
            case ["status", var tree]:
                var key = ServerGrainKey.Format(tree, services.GetRequiredService<ServerConfiguration>().Self);
                var grain = services.GetRequiredService<IGrainFactory>().GetGrain<IZNodeTreeGrain>(key);
                var status = await SupervisedChild.TryReadAsync(grain, CancellationToken.None);
                return status is null ? string.Empty : SupervisedChild.Format(status);
            case ["crash", var transaction] when TransactionId.TryParse(transaction, out var id):
                _crash = new CrashPoint(id);
                break;
            case ["freeze"]:
                await FreezeAsync();
                break;
            case ["resume"]:
                _crash = null;
                _resumed.TrySetResult();
                break;
        }

        return string.Empty;
    }

    public Task Invoke(IIncomingGrainCallContext context)
    {
        if (_crash is { } crash
            && context.Request.GetArgumentCount() == 1
            && context.Request.GetArgument(0) is CommitBatch batch
            && crash.Withholds(batch))
        {
            context.Result = PeerBatchOutcome.NotReady;
            return Task.CompletedTask;
        }

        return context.Invoke();
    }

    private static Task<int> RunAsync(int id, DevOptions options)
    {
        var sources = new ConfigurationSources
        {
            Id = id,
            Settings =
            [
                .. Settings,
                .. DevDirectory.SettingsOf(options),
                $"admin.serverPort={options.AdminPortOf(id)}",
                $"dataDir={Path.Combine(options.Directory, $"demo-{id}")}",
            ],
        };
        return ServerProcess.RunAsync(sources, LogLevel.Information, supervised: true, silo => silo.Services
            .AddSingleton<DemoServer>()
            .AddSingleton<IParentRequestHandler>(s => s.GetRequiredService<DemoServer>())
            .AddSingleton<IIncomingGrainCallFilter>(s => s.GetRequiredService<DemoServer>()));
    }

    /// <summary>Blocks the event loop of the root tree. Unlike after a kill, the leader continues to propose.</summary>
    private Task<Task> FreezeAsync()
    {
        var frozen = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var resumed = (_resumed = new TaskCompletionSource()).Task;
        var stopping = services.GetRequiredService<IHostApplicationLifetime>().ApplicationStopping;
        var replica = services.GetRequiredService<TreeHosts>().Find(TreeName.Root)!.Replica!;
        return Task.WhenAny(frozen.Task, Task.Run(() => replica.InspectAsync(_ =>
        {
            frozen.SetResult();
            resumed.Wait(stopping);
            return string.Empty;
        })));
    }

    /// <summary>
    /// Withholds the messages that would let the coordinator decide, and kills this process when all have arrived.
    /// The participants must be on other servers, because local messages are not grain calls.
    /// </summary>
    private sealed class CrashPoint(TransactionId id)
    {
        private readonly Lock _lock = new();
        private readonly HashSet<(string Participant, TransactionRole Sender)> _votes = [];

        public bool Withholds(CommitBatch batch)
        {
            var withholds = false;
            foreach (var (protocol, envelope) in CommitBatchCodec.Read(batch).Where(d => d.Envelope.Id == id))
            {
                switch (envelope.Message)
                {
                    case TransactionMessage.Voted when protocol == CommitProtocol.TwoPhase:
                    case TransactionMessage.PreCommitAck:
                        Count(envelope.From.Participant, envelope.From, senders: 1);
                        withholds = true;
                        break;
                    case TransactionMessage.Phase2B { Descriptor: var terms } accepted:
                        foreach (var vote in accepted.Votes)
                        {
                            Count(terms.Participants[vote.Participant], envelope.From, terms.Majority);
                        }

                        withholds = true;
                        break;
                }
            }

            return withholds;
        }

        private void Count(ParticipantId participant, TransactionRole sender, int senders)
        {
            lock (_lock)
            {
                _votes.Add((participant.Name, sender));
                if (_votes.CountBy(v => v.Participant).Count(v => v.Value >= senders) == DemoCommits.Trees.Length)
                {
                    using var self = Process.GetCurrentProcess();
                    self.Kill();
                }
            }
        }
    }
}
