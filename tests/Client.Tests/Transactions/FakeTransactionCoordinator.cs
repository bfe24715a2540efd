using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A transaction coordinator that returns the answers defined by the test.</summary>
internal sealed class FakeTransactionCoordinator : ITransactionCoordinator
{
    public Func<Task<TransactionAnswer>>? Allocate { get; set; }

    public Func<TransactionSubmission, int, Task<TransactionAnswer>>? Submit { get; set; }

    public Func<TransactionQuery, Task<TransactionAnswer>>? Query { get; set; }

    public Func<string, bool, TransactionProof[], TransactionAnswer>? Resolve { get; set; }

    public List<TransactionSubmission> Submissions { get; } = [];

    public Task<TransactionAnswer> AllocateTransactionId() => Allocate!();

    public Task<TransactionAnswer> SubmitTransaction(TransactionSubmission submission, int waitMilliseconds)
    {
        Submissions.Add(submission);
        return Submit!(submission, waitMilliseconds);
    }

    public Task<TransactionAnswer> QueryTransaction(TransactionQuery query, int waitMilliseconds) => Query!(query);

    public Task<TransactionAnswer> ResolveTransaction(string transaction, string participant, bool commit, TransactionProof[] transactionProof) => Task.FromResult(Resolve!(participant, commit, transactionProof));
}
