using GrainKeeper.Platform.Certificates;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Commands;
using GrainKeeper.Silo.Hosting;

HomeDirectory.Ensure();
Utf8Console.Prepare();
WorkerThreads.ReduceInitialThreads();
return await CommandLine.RunAsync(args);
