using GrainKeeper.Console;
using GrainKeeper.Console.Commands;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Platform.Native;

HomeDirectory.Ensure();
Utf8Console.Prepare();
using var signalHandler = new SignalHandler();
return await GkConsole.RunAsync(args, Terminal.Standard with { SignalHandler = signalHandler }, signalHandler.Token);
