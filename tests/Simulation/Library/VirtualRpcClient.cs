using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Simulation.Library;

/// <summary>Carries a program's calls to the coordinators of the servers.</summary>
internal sealed class VirtualRpcClient(VirtualDialer network, TransactionServer gateway, EventLoop loop)
    : IServerRpcClient
{
    private readonly int _incarnation = gateway.Incarnation;

    public ServerInfo Info { get; } = new(gateway.Id.Value, [], [], string.Empty);

    public bool IsLost => !gateway.Running || gateway.Incarnation != _incarnation;

    public Task<T> CallCoordinatorAsync<T>(
        int server,
        string tree,
        Func<ITransactionCoordinator, Task<T>> call,
        TimeSpan deadline,
        CancellationToken cancellationToken)
    {
        var target = gateway.Cluster.Trees[tree].Hosts.First(s => s.Id.Value == server);
        var result = new TaskCompletionSource<TransactionAnswer>();
        loop.After((long)deadline.TotalMicroseconds, () => result.TrySetException(new TimeoutException()));
        return IsLost || !target.Running
            ? throw new ServerConnectionException("the server is down")
            : call(new Call(network, target, result));
    }

    public Task<ServerStatus> GetStatusAsync(
        int server, string tree, TimeSpan deadline, CancellationToken cancellationToken) =>
        throw new NotSupportedException();

    public Task<T> CallMonitorAsync<T>(
        int server, Func<ITransactionMonitor, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
        throw new NotSupportedException();

    public Task<T> CallAdministrationAsync<T>(
        int server,
        string tree,
        Func<ITreeAdministration, Task<T>> call,
        TimeSpan deadline,
        CancellationToken cancellationToken) => throw new NotSupportedException();

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    /// <summary>One call. It stands for the grain, and passes the request to the product's roles.</summary>
    private sealed class Call(
        VirtualDialer network, TransactionServer server, TaskCompletionSource<TransactionAnswer> result)
        : ITransactionCoordinator, ITransactionCaller
    {
        private Action<SubmissionOutcome?>? _decided;
        private bool _isAnswered;

        public Action<Decision>? OnDecided => null;

        private TransactionAnswer NotLeader =>
            TransactionAnswer.Of(TransactionStatus.NotLeader, leader: server.Status?.Leader?.Value ?? 0);

        public Task<TransactionAnswer> AllocateTransactionId() => SendAsync(roles => Answer(
            TransactionAnswer.Of(TransactionStatus.Allotted, roles.Admission!.AllocateId().ToString()) with
            {
                Sites = [.. server.Cluster.Trees["root"].Configuration.Participants.Select(id => id.Value)],
            }));

        public Task<TransactionAnswer> SubmitTransaction(TransactionSubmission submission, int waitMilliseconds) =>
            SendAsync(roles => Submit(roles, submission, waitMilliseconds));

        public Task<TransactionAnswer> QueryTransaction(TransactionQuery query, int waitMilliseconds) =>
            SendAsync(roles =>
            {
                var id = TransactionId.Parse(query.Transaction);
                var role = roles.Find(new TransactionRoleKey(id, TransactionRole.Coordinator));
                var isEnded = role?.Machine is CoordinatorStateMachine { IsEnded: true };
                Answer(role is null
                    ? TransactionAnswer.Of(TransactionStatus.Unknown) with
                    {
                        IsFinishing = id.Incarnation > roles.Number,
                    }
                    : AnswerOf(role.Outcome) with { IsFinished = isEnded, IsFinishing = !isEnded });
            });

        public Task<TransactionAnswer> ResolveTransaction(
            string transaction, string participant, bool commit, TransactionProof[] transactionProof) =>
            throw new NotSupportedException();

        public void Complete(SubmissionOutcome? outcome) => Interlocked.Exchange(ref _decided, null)?.Invoke(outcome);

        public ICoordinatorSpan? StartSpan(TransactionId id, TransactionDescriptor descriptor) => null;

        private static TransactionAnswer AnswerOf(SubmissionOutcome? outcome) => outcome switch
        {
            null => TransactionAnswer.Of(TransactionStatus.Running),
            SubmissionOutcome.Committed => TransactionAnswer.Of(TransactionStatus.Committed),
            SubmissionOutcome.Aborted no => TransactionAnswer.Of(TransactionStatus.Aborted, reason: no.Reason),
            _ => TransactionAnswer.Of(TransactionStatus.InDoubt),
        };

        private void Submit(HostIncarnation roles, TransactionSubmission submission, int wait)
        {
            var key = new TransactionRoleKey(TransactionId.Parse(submission.Transaction), TransactionRole.Coordinator);
            var operations = submission.Participants.Zip(submission.Operations).ToDictionary(
                p => new ParticipantId(p.First),
                p => (ReadOnlyMemory<byte>)(p.First.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal)
                    ? TreeOperations.Encode(Credentials.None, p.Second)
                    : p.Second));
            Action<string[]?> applied = left => Answer(TransactionAnswer.Of(TransactionStatus.Committed) with
            {
                Unfinished = left ?? submission.Participants,
                IsFinished = left is [],
            });
            _decided = outcome =>
            {
                if (outcome is SubmissionOutcome.Committed && submission.Awaited is [_, ..])
                {
                    roles.Environment.After(0, () => roles.Find(key)?.Await(submission.Awaited, applied));
                    roles.Environment.After(TransactionSubmission.MaxApplyWait, EndWait);
                    return;
                }

                Answer(outcome is null ? NotLeader : AnswerOf(outcome));
            };
            roles.Environment.After(wait, () =>
            {
                EndWait();
                Answer(AnswerOf(null));
            });
            var (protocol, sites) = ((CommitProtocol)submission.Protocol, submission.Sites);
            var request = new TransactionRequest(protocol, operations, sites.Length, sites);
            if (roles.Admission!.Submit(key.Id, request, long.MaxValue, isPaired: false, this)
                is not (null, null, _) and var known)
            {
                Complete(known.Outcome);
            }

            void EndWait() => (_isAnswered ? null : roles.Find(key))?.EndWaits(applied);
        }

        private Task<TransactionAnswer> SendAsync(Action<HostIncarnation> handle)
        {
            network.Carry(network.Up, () => server.Deliver(() =>
            {
                if (server.Roles is { } roles)
                {
                    handle(roles);
                    return;
                }

                Answer(NotLeader);
            }));
            return result.Task;
        }

        private void Answer(TransactionAnswer answer)
        {
            if (!_isAnswered)
            {
                _isAnswered = true;
                network.Carry(network.Down, () => result.TrySetResult(answer));
            }
        }
    }
}
