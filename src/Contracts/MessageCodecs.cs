using System.Runtime.CompilerServices;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;

// The message records are in the assembly of src/Messages, because clients without Orleans use them too. This assembly contains what Orleans
// needs to serialize them. The attribute below generates the codecs for aliases and enumerations, and surrogates cover the other types.
[assembly: GenerateCodeForDeclaringAssembly(typeof(TreeName))]

// Programs compiled against 0.1.0 look for these types in this assembly.
[assembly: TypeForwardedTo(typeof(DatabaseSummary))]
[assembly: TypeForwardedTo(typeof(PreparedInDatabase))]
[assembly: TypeForwardedTo(typeof(ServerDescription))]
[assembly: TypeForwardedTo(typeof(ServerInfo))]
[assembly: TypeForwardedTo(typeof(ServerPhase))]
[assembly: TypeForwardedTo(typeof(ServerRole))]
[assembly: TypeForwardedTo(typeof(ServerStatus))]
[assembly: TypeForwardedTo(typeof(TransactionAnswer))]
[assembly: TypeForwardedTo(typeof(TransactionLine))]
[assembly: TypeForwardedTo(typeof(TransactionNo))]
[assembly: TypeForwardedTo(typeof(TransactionProof))]
[assembly: TypeForwardedTo(typeof(TransactionQuery))]
[assembly: TypeForwardedTo(typeof(TransactionStatus))]
[assembly: TypeForwardedTo(typeof(TransactionSubmission))]
[assembly: TypeForwardedTo(typeof(TransactionSummary))]
[assembly: TypeForwardedTo(typeof(TreeName))]
